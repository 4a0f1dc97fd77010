// SPDX-License-Identifier: Apache-2.0

// Package steady tells whether a file or a block device has stayed the same while it was read, so that a copy is of one moment.
//
// A write gives a file a new change time, which no program can set back. But a program that has the file open already may have it
// mapped into memory, or be in the middle of a long write, and neither shows in that time. A block device has no such time at all.
// In these cases the content is hashed before and after the copy.
package steady

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"iter"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/base/sparse"
)

// ErrChanged says that a copy may be torn.
var ErrChanged = errors.New("changed while it was copied")

// Stamp is the state of a file before it is read.
type Stamp struct {
	path    string
	version Version
	sum     string // of the content; empty if the version is enough
}

// Version is what a file system records of a file's last change.
type Version struct {
	Device, Inode           uint64
	Size, Modified, Changed int64 // in bytes and nanoseconds
}

// VersionOf takes the result of a Stat or an Lstat.
func VersionOf(info fs.FileInfo) Version {
	st := info.Sys().(*syscall.Stat_t)
	if info.Mode()&fs.ModeDevice != 0 { // udev touches the node
		return Version{Device: st.Rdev}
	}
	return Version{st.Dev, st.Ino, st.Size, st.Mtim.Nano(), st.Ctim.Nano()}
}

// Take stamps a regular file or a block device. Call it before the first read. Other files, such as pipes, never count as changed.
func Take(ctx context.Context, path string) (Stamp, error) {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() && info.Mode().Type() != fs.ModeDevice {
		return Stamp{}, err
	}
	f, version, err := open(path)
	if err != nil {
		return Stamp{}, err
	}
	defer f.Close()
	version.AwaitTick()
	s := Stamp{path: path, version: version}
	if !info.Mode().IsRegular() || !timesTell(f) {
		s.sum, err = sumOf(ctx, f)
	}
	return s, err
}

// String is for a comparison in another process.
func (s Stamp) String() string { return fmt.Sprint(s.version, s.sum) }

// Check fails with ErrChanged unless the file has stayed as it was. Call it after the last read of all files that belong together.
func (s Stamp) Check(ctx context.Context) error {
	if s.path == "" {
		return nil
	}
	f, version, err := open(s.path)
	if errors.Is(err, fs.ErrNotExist) {
		return Changed(s.path)
	} else if err != nil {
		return err
	}
	defer f.Close()
	sum := s.sum
	if s.sum != "" && version == s.version {
		if sum, err = sumOf(ctx, f); err != nil {
			return err
		}
	}
	if version != s.version || sum != s.sum {
		return Changed(s.path)
	}
	return nil
}

// Changed returns the ErrChanged of a file.
func Changed(path string) error { return fmt.Errorf("%q %w", path, ErrChanged) }

// open also makes NFS ask its server for the file's times.
func open(path string) (*os.File, Version, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, Version{}, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, Version{}, errors.Join(err, f.Close())
	}
	return f, VersionOf(info), nil
}

// AwaitTick waits until a further change would get another time. A file system's clock may advance only with the kernel's tick, or
// in steps of up to two seconds.
func (v Version) AwaitTick() {
	tick := 20 * time.Millisecond
	if v.Changed%int64(time.Second) == 0 {
		tick = 2 * time.Second
	}
	time.Sleep(min(tick, tick-time.Since(time.Unix(0, v.Changed))))
}

// timesTell reports whether each write from now on will change the file's times. Linux grants a read lease only if nobody has the
// file open for writing (fcntl(2), "Leases"). NFS grants none, but writes a file back before it reports its times.
func timesTell(f *os.File) bool {
	if _, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK); err == nil {
		return true // the lease ends when the file is closed
	}
	var st unix.Statfs_t
	return unix.Fstatfs(int(f.Fd()), &st) == nil && st.Type == unix.NFS_SUPER_MAGIC
}

func sumOf(ctx context.Context, f *os.File) (string, error) {
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return "", err
	}
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) // a mounted file system or another host writes past a device's page cache
	return Sum(ctx, f, uint64(size), sparse.Ranges(f, uint64(size)))
}

// Sum hashes the content of a file or a disk. data yields the ranges that are not holes, in order. Zeros count as a hole.
func Sum(ctx context.Context, r io.ReaderAt, size uint64, data iter.Seq2[uint64, uint64]) (string, error) {
	const block = 1 << 20
	sum, b, zeros := sha256.New(), make([]byte, min(block, size)), make([]byte, min(block, size))
	at := uint64(0)
	for start, end := range data {
		for at = max(at, start-start%block); at < min(end, size); at += block {
			n, err := r.ReadAt(b, int64(at))
			if err == io.EOF {
				err = nil
			}
			if err = cmp.Or(ctx.Err(), err); err != nil {
				return "", err
			}
			if !bytes.Equal(b[:n], zeros[:n]) {
				fmt.Fprintln(sum, at, crc32.ChecksumIEEE(b[:n]))
			}
		}
	}
	return fmt.Sprintf("%d:%x", size, sum.Sum(nil)), nil
}
