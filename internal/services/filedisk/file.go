// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"tandem/internal/base/atomicfile"
)

// SectorSize divides the size of every disk (Virtio 1.2 §5.2).
const SectorSize = 512

// File is an open disk: a regular file or a block device, locked against other
// processes. Its methods may be called by several goroutines at once and refuse
// ranges that reach past the end. Changes and flushes fail while the file is not
// at its path (path.go).
type File struct {
	f        *os.File
	id       identity
	data     accessor // f, its direct or retained
	system   fileSystem
	retained *retaining // on a remote file system, or nil
	replica  bool
	size     atomic.Uint64
	device   bool
	readOnly bool
	block    uint64 // divides the size

	// edges is held alone while a block is read, changed in part and written (direct.go),
	// so that nobody else's part of it is undone.
	edges sync.RWMutex

	changing sync.RWMutex // shared by each change
	frozen   *Frozen      // or nil

	sums   *sums   // nil if it has none
	checks *Checks // of a disk whose requests come in any order, or nil

	arrival *arrival // of a disk that was opened while it lacked data, or nil

	roomyUntil atomic.Int64  // see checkRoom
	uncounted  atomic.Uint64 // bytes that were written since checkRoom made the file system commit

	mu      sync.Mutex
	syncErr error // the first failure of Sync, which stays
}

// accessor is how the bytes of a file are reached.
type accessor interface {
	io.ReaderAt
	io.WriterAt
}

// Options say how a disk is opened.
type Options struct {
	ReadOnly bool
	Direct   bool // past the page cache of this host (O_DIRECT)
	Raw      bool // also if it looks like another format (format.go)
	// Replica is one copy of a replicated disk. It is compared with other copies, so nothing that an
	// earlier process has left in the page cache is trusted.
	Replica bool

	// Shared is a block device that other hosts reach too, always with Direct. It is not
	// locked, but still has one writer on each host.
	Shared bool
	// Key has the device reserved for an epoch, and all older ones shut out (reserve.go).
	Key Key

	arriving bool // the caller provides what the disk lacks
}

// OpenFile opens and locks the disk at path. Readers share the lock, a writer
// has it alone.
func OpenFile(path string, o Options) (*File, error) {
	f, err := openFile(path, o)
	if err != nil {
		return nil, fmt.Errorf("disk %s: %w", path, err)
	}
	return f, nil
}

func openFile(path string, o Options) (*File, error) {
	st, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%w; create one with 'truncate -s 10G FILE'", err)
	}
	if err != nil {
		return nil, err
	}
	if !o.arriving && IsArriving(path) {
		return nil, ErrArriving
	}
	device := st.Mode()&(os.ModeDevice|os.ModeCharDevice) == os.ModeDevice
	if o.Shared && SimulatedTarget != nil {
		o.Direct = false // a file system in memory may lack that
	} else if !device && o.Shared {
		return nil, errors.New("it is not a block device; a file that two hosts share must be served by tandem store, because nothing else can fence an old primary from it")
	}
	if !device && !st.Mode().IsRegular() {
		return nil, errors.New("it is a directory, a pipe or another special file; a disk must be a regular file or a block device")
	}
	var head []byte
	if !device {
		if head, err = readHead(path); err != nil {
			return nil, err
		}
	}
	f, err := os.OpenFile(path, openFlags(device, o), 0)
	switch {
	case o.Direct && errors.Is(err, unix.EINVAL):
		return nil, errNotDirect
	case errors.Is(err, unix.EBUSY):
		return nil, fmt.Errorf("%w: the device is mounted or in use by the host; unmount it", err)
	case errors.Is(err, os.ErrPermission), errors.Is(err, unix.EROFS):
		return nil, fmt.Errorf("%w; make it writable for this user, or attach it read-only", err)
	case err != nil:
		return nil, err
	}
	d := &File{f: f, data: f, device: device, readOnly: o.ReadOnly, replica: o.Replica, block: SectorSize}
	if !device {
		d.system = fileSystemOf(f)
	}
	if d.system == remote && !o.Direct && !o.ReadOnly {
		d.retained = newRetaining(f)
		d.data = d.retained
	}
	d.id, _ = identify(int(f.Fd()), "", unix.AT_EMPTY_PATH) // without statx, atPath counts links
	if !o.Raw {
		err = d.checkFormat(head)
	}
	if err == nil {
		err = d.prepare(o)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return d, nil
}

// openFlags asks for a device with O_EXCL, which the kernel refuses while a
// file system on it is mounted.
func openFlags(device bool, o Options) int {
	flags := os.O_RDWR
	switch {
	case o.ReadOnly:
		flags = os.O_RDONLY
	case device:
		flags |= unix.O_EXCL
	}
	if o.Direct {
		flags |= unix.O_DIRECT
	}
	return flags
}

func (f *File) prepare(o Options) error {
	if o.Direct {
		d, err := newDirect(f.f, &f.edges)
		if err != nil {
			return err
		}
		f.data, f.block = d, max(SectorSize, d.block)
	}
	if !o.Shared {
		if err := f.lock(); err != nil {
			return err
		}
	}
	if o.Replica {
		if err := f.reread(); err != nil {
			return err
		}
	}
	if err := f.measure(); err != nil || o.Key == 0 {
		return err
	}
	return reserve(f.f, o.Key)
}

// ErrInUse says that another process has locked the file.
var ErrInUse = errors.New("it is in use by another VM or store; stop that one first, or give each VM its own disk")

func (f *File) lock() error {
	how := unix.LOCK_EX
	if f.readOnly {
		how = unix.LOCK_SH
	}
	err := unix.Flock(int(f.f.Fd()), how|unix.LOCK_NB)
	switch {
	case errors.Is(err, unix.EWOULDBLOCK):
		return ErrInUse
	case err != nil:
		return fmt.Errorf("lock: %w", err)
	}
	return nil
}

func (f *File) measure() error {
	// The end of a block device is its size; stat says 0.
	end, err := f.f.Seek(0, io.SeekEnd)
	if err != nil {
		return fmt.Errorf("find its size: %w", err)
	}
	if end == 0 || uint64(end)%f.block != 0 {
		if head, err := readHead(f.f.Name()); err == nil && !f.device && checkPacked(head) != nil {
			return checkPacked(head)
		}
		return fmt.Errorf("its size is %d bytes, which is not a whole number of sectors of %d bytes; extend it with 'truncate -s %%%d FILE'", end, f.block, f.block)
	}
	f.size.Store(uint64(end))
	return nil
}

// Size is the number of bytes.
func (f *File) Size() uint64 { return f.size.Load() }

// Grow makes the file at least so many bytes large; what is new reads as zeros. A block
// device can't be told to: it is taken to be as large as it has become. The disk never
// becomes smaller.
func (f *File) Grow(size uint64) error {
	switch old := f.Size(); {
	case size <= old:
		return nil
	case f.checks != nil && !f.readOnly: // growing changes the stamp
		return f.checks.change(old-SectorSize, SectorSize, func() error { return f.grow(size) })
	}
	return f.grow(size)
}

func (f *File) grow(size uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	end, err := f.f.Seek(0, io.SeekEnd) // nothing else uses the place
	switch {
	case err != nil:
		return err
	case size > math.MaxInt64 || size%f.block != 0:
		return fmt.Errorf("%d bytes is not a valid disk size: %w", size, unix.EINVAL)
	case uint64(end) >= size: // somebody has done it
	case f.readOnly:
		return fmt.Errorf("the disk is read-only: %w", unix.EPERM)
	case f.device:
		return fmt.Errorf("the device has only %d bytes: enlarge it first: %w", end, unix.ENOTSUP)
	default:
		if err := retry(func() error { return unix.Ftruncate(int(f.f.Fd()), int64(size)) }); err != nil {
			return err
		}
		if err := f.syncSize(); err != nil {
			return err
		}
	}
	f.size.Store(max(size, f.Size()))
	return f.checkKept()
}

// syncSize makes the file's size durable, with f.mu held.
func (f *File) syncSize() error {
	if f.retained != nil {
		return f.retained.sync()
	}
	return f.synced(f.f.Sync())
}

// ReadOnly reports whether changes are refused.
func (f *File) ReadOnly() bool { return f.readOnly }

// Device reports whether it is a block device.
func (f *File) Device() bool { return f.device }

// Close releases the lock.
func (f *File) Close() error {
	if f.checks != nil {
		f.checks.close()
	} else {
		Checker{f.sums}.Close()
	}
	return f.f.Close()
}

// ReadAt fills b from byte off on.
func (f *File) ReadAt(b []byte, off uint64) error {
	if err := f.check(off, uint64(len(b)), false); err != nil {
		return err
	}
	if err := f.arrival.await(Span{off, off + uint64(len(b))}); err != nil {
		return err
	}
	if f.checks != nil {
		return f.checks.read(b, off)
	}
	return f.read(b, off)
}

func (f *File) read(b []byte, off uint64) error {
	_, err := f.data.ReadAt(b, int64(off))
	if err == io.EOF {
		return fmt.Errorf("the file was truncated while in use: %w", io.ErrUnexpectedEOF)
	}
	if err != nil {
		return err
	}
	if err := f.sums.check(b, off); err != nil {
		return fmt.Errorf("read %s: %w", f.f.Name(), err)
	}
	return nil
}

// WriteAt stores b from byte off on; every reader of the file sees it.
func (f *File) WriteAt(b []byte, off uint64) error {
	if err := f.check(off, uint64(len(b)), true); err != nil {
		return err
	}
	if err := f.checkRoom(off, uint64(len(b))); err != nil {
		return err
	}
	if err := f.noteHead(b, off); err != nil {
		return err
	}
	return f.change(off, uint64(len(b)), func() error {
		if f.checks != nil {
			return f.checks.write(b, off)
		}
		return f.write(b, off)
	})
}

func (f *File) write(b []byte, off uint64) error {
	_, err := f.data.WriteAt(b, int64(off))
	if err := f.sums.written(b, off, err); err != nil {
		return err
	}
	return f.checkKept()
}

// Sync makes what was written durable. After one failure all later calls fail:
// the kernel forgets pages that it couldn't write, so a repeat would succeed
// although they are lost. Only an error for which IsFull is true has lost nothing (retained.go).
func (f *File) Sync() error {
	if f.arrival.isOwed() {
		return f.arrival.save()
	}
	return f.syncData()
}

func (f *File) syncData() (err error) {
	if f.readOnly {
		return nil
	}
	if f.retained == nil {
		err = retry(func() error { return unix.Fdatasync(int(f.f.Fd())) })
	} else if err = f.retained.sync(); IsFull(err) {
		return fmt.Errorf("flush %s: %w", f.f.Name(), err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.synced(err); err != nil {
		return err
	}
	return f.checkKept()
}

// synced takes the outcome of any fsync of the file, with f.mu held, and returns the first failure.
func (f *File) synced(err error) error {
	if f.syncErr == nil && err != nil {
		f.syncErr = fmt.Errorf("%w: %w", errUnflushed, err)
		dropCache(f.f)
	}
	return f.syncErr
}

// dropCache makes reads of a file return what its device holds. After a failed writeback Linux keeps the
// pages that it could not write, and marks them as clean.
func dropCache(f *os.File) { _ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) } // it fails only for pipes

// reread writes back what an earlier process has left in the page cache, and drops the rest of the cache.
func (f *File) reread() error {
	defer dropCache(f.f)
	return f.Sync()
}

// zeroModes are the ways in which the kernel may clear a range, best first.
var zeroModes = [2][]uint32{
	{unix.FALLOC_FL_ZERO_RANGE},
	{unix.FALLOC_FL_PUNCH_HOLE, unix.FALLOC_FL_ZERO_RANGE},
}

// Zero makes a range read as zeros. Its space is given back if hole is set and
// the file system can do so.
func (f *File) Zero(off, n uint64, hole bool) error {
	if err := f.check(off, n, true); err != nil || n == 0 {
		return err
	}
	hole = hole || f.checkRoom(off, n) != nil // zeros are not worth the last space
	return f.change(off, n, func() error {
		if f.checks != nil {
			return f.checks.zero(off, n, hole)
		}
		return f.clear(off, n, hole)
	})
}

func (f *File) clear(off, n uint64, hole bool) error {
	if err := errors.Join(f.zero(off, n, hole), f.sums.forget(off, n)); err != nil {
		return err
	}
	return f.checkKept()
}

func (f *File) zero(off, n uint64, hole bool) error {
	if f.retained != nil && f.retained.nextData(off, off+n) < off+n { // that write must not be repeated afterwards
		if err := f.syncData(); err != nil {
			return err
		}
	}
	modes := zeroModes[0]
	if hole {
		modes = zeroModes[1]
	}
	for _, mode := range modes {
		if err := f.allocate(mode|unix.FALLOC_FL_KEEP_SIZE, off, n); !unsupported(err) {
			return err
		}
	}
	return f.writeZeros(off, n)
}

func (f *File) allocate(mode uint32, off, n uint64) error {
	f.edges.RLock()
	defer f.edges.RUnlock()
	return retry(func() error { return unix.Fallocate(int(f.f.Fd()), mode, int64(off), int64(n)) })
}

// unsupported: EINVAL is what a device says of a range that isn't aligned to its blocks.
func unsupported(err error) bool {
	return errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EINVAL)
}

var zeros [1 << 20]byte

func (f *File) writeZeros(off, n uint64) error {
	for n > 0 {
		part := min(n, uint64(len(zeros)))
		if err := f.checkRoom(off, part); err != nil {
			return err
		}
		if _, err := f.data.WriteAt(zeros[:part], int64(off)); err != nil {
			return err
		}
		off, n = off+part, n-part
	}
	return nil
}

func (f *File) check(off, n uint64, change bool) error {
	switch {
	case change && f.readOnly:
		return fmt.Errorf("the disk is read-only: %w", unix.EPERM)
	}
	if size := f.Size(); off > size || n > size-off || off > math.MaxInt64 {
		return fmt.Errorf("bytes %d to %d are out of range for a disk of %d bytes: %w", off, off+n, size, unix.EINVAL)
	}
	return nil
}

// Overwrite is atomicfile.Write for contents that fit into a sector and are always of one length.
// A disk does that in one write, where a new file takes it several.
func Overwrite(path string, b []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|unix.O_DSYNC, 0)
	if err != nil {
		return atomicfile.Write(path, 0o600, b)
	}
	defer f.Close()
	if is, err := f.Stat(); err != nil || is.Size() != int64(len(b)) {
		return atomicfile.Write(path, 0o600, b)
	}
	_, err = f.WriteAt(b, 0)
	return err
}

// retry repeats a system call that a signal cut short; Go's scheduler sends them.
func retry(call func() error) error {
	for {
		if err := call(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}
