// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/klauspost/compress/zstd"

	"tandem/internal/base/atomicfile"
	"tandem/internal/core/world"
	"tandem/internal/host/nbd"
	"tandem/internal/machine/event"
	"tandem/internal/services/filedisk"
)

// Keeper writes a snapshot; it implements world.Snapshot. One goroutine writes the machine,
// and one for each disk copies that.
type Keeper struct {
	dir, name string
	address   func(slot event.DeviceID) string
	wake      func()
	clean     chan struct{} // closed when the folder is
	disks     sync.WaitGroup
	meter     *meter

	mu      sync.Mutex
	changed *sync.Cond
	pieces  [][]byte // of the machine, to be written
	backlog int      // bytes of these and of the one that is being written
	ended   bool     // there are no more
	whole   bool
	err     error
	stop    context.CancelFunc // of what is under way, with the first error
	ctx     context.Context
	files   []string // that will have their names in the end: disks, the checksums, then the machine
	sums    sums     // of the files that are written
}

// Keep begins to write the snapshot with a number into a folder, in which nobody else
// writes one. address names a shared disk. wake is called as the backlog becomes less, and
// at the end.
func Keep(dir string, number uint64, address func(event.DeviceID) string, wake func()) *Keeper {
	k := &Keeper{dir: dir, name: Name(number), address: address, wake: wake, clean: make(chan struct{}), sums: sums{}}
	k.meter = newMeter(dir, k.name)
	k.changed = sync.NewCond(&k.mu)
	k.ctx, k.stop = context.WithCancel(context.Background())
	if dir == "" {
		k.fail(errors.New("this copy has no snapshot directory: start it with --snapshots"))
		return k
	}
	go k.run()
	return k
}

func (k *Keeper) run() {
	left, _ := filepath.Glob(filepath.Join(k.dir, "*"+partSuffix)) // of a process that died
	for _, path := range left {
		os.Remove(path)
	}
	close(k.clean)
	machine := filepath.Join(k.dir, k.name+machineSuffix)
	err := k.make(machineSlot, k.writeMachine)
	if err != nil {
		k.fail(err) // no disk is begun from here on
	}
	k.disks.Wait()
	k.meter.remove()
	if err == nil {
		err = k.writeSums()
	}
	if err == nil {
		err = k.finish(machine)
	}
	if err != nil {
		k.fail(err)
		for _, path := range append(k.files, machine) {
			os.Remove(path + partSuffix)
		}
	}
	k.wake()
}

// finish gives all files their names, the machine's last.
func (k *Keeper) finish(machine string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.err != nil {
		return k.err
	}
	for _, path := range append(k.files, machine) {
		if err := os.Rename(path+partSuffix, path); err != nil {
			return err
		}
	}
	if err := atomicfile.SyncDir(k.dir); err != nil {
		return err
	}
	k.whole = true
	return nil
}

// make has the file of a slot written, and notes its checksums.
func (k *Keeper) make(slot int, write func(*os.File, *summer) error) error {
	var sum summer
	if err := writePart(stored{path: filepath.Join(k.dir, k.name)}.file(slot), func(f *os.File) error { return write(f, &sum) }); err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.sums[slot] = sum.result()
	return nil
}

// makeDisk is make for a copy of a disk.
func (k *Keeper) makeDisk(ctx context.Context, slot event.DeviceID, from Source) error {
	return k.make(int(slot), func(f *os.File, sum *summer) error { return copyDisk(ctx, f, from, k.meter, sum) })
}

// writeSums is called when all other files are written.
func (k *Keeper) writeSums() error {
	path := filepath.Join(k.dir, k.name+sumsSuffix)
	k.files = append(k.files, path)
	return writePart(path, func(f *os.File) error {
		_, err := f.Write(k.sums.encode())
		return errors.Join(err, f.Sync())
	})
}

// writePart has a file written that has no name yet.
func writePart(path string, write func(f *os.File) error) error {
	f, err := os.OpenFile(path+partSuffix, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}

func (k *Keeper) writeMachine(f *os.File, sum *summer) error {
	zip, err := zstd.NewWriter(io.MultiWriter(f, sum), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return err
	}
	defer zip.Close()
	for {
		b, err := k.next()
		if err != nil {
			return err
		}
		if b == nil {
			return errors.Join(zip.Close(), f.Sync())
		}
		if err := checkWrite(f, uint64(len(b))); err != nil {
			return err
		}
		if _, err := zip.Write(b); err != nil {
			return err
		}
		k.mu.Lock()
		k.backlog -= len(b)
		k.mu.Unlock()
		k.wake()
	}
}

// next waits for a piece of the machine; nil is the end.
func (k *Keeper) next() ([]byte, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for len(k.pieces) == 0 && !k.ended && k.err == nil {
		k.changed.Wait()
	}
	if k.err != nil || len(k.pieces) == 0 {
		return nil, k.err
	}
	b := k.pieces[0]
	k.pieces = k.pieces[1:]
	return b, nil
}

// Write implements world.Snapshot.
func (k *Keeper) Write(b []byte) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pieces, k.backlog = append(k.pieces, b), k.backlog+len(b)
	k.changed.Signal()
}

// Backlog implements world.Snapshot.
func (k *Keeper) Backlog() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.backlog
}

// Disk implements world.Snapshot.
func (k *Keeper) Disk(slot event.DeviceID, disk world.Disk, id uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.err != nil {
		return
	}
	path := diskPath(filepath.Join(k.dir, k.name), slot)
	k.files = append(k.files, path)
	k.disks.Go(func() {
		<-k.clean
		from, err := k.open(slot, disk, id)
		if err == nil {
			err = k.makeDisk(k.ctx, slot, from)
			from.Close()
		}
		if err != nil {
			k.fail(fmt.Errorf("copy the disk in slot %d: %w", slot, err))
		}
	})
}

// frozen is what a disk held once.
type frozen interface {
	ReadAt(b []byte, off uint64) error
	Size() uint64
	Close() error
}

func (k *Keeper) open(slot event.DeviceID, disk world.Disk, id uint64) (frozen, error) {
	if own, ok := disk.(interface {
		Frozen(id uint64) (*filedisk.Frozen, error)
	}); ok {
		return own.Frozen(id)
	}
	if path := k.address(slot); filepath.IsAbs(path) { // a read-only file that each host has
		return openPlain(path, nil)
	}
	return dialRemote(k.ctx, func(wake func()) (*nbd.Disk, error) { return nbd.DialFrozen(k.ctx, k.address(slot), id, wake) })
}

// End implements world.Snapshot.
func (k *Keeper) End() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.ended = true
	k.changed.Signal()
}

var errCancelled = errors.New("the snapshot was cancelled")

// Cancel implements world.Snapshot.
func (k *Keeper) Cancel() { k.fail(errCancelled) }

func (k *Keeper) fail(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.err == nil && !k.whole {
		k.err = err
		k.stop()
		k.changed.Signal()
	}
}

// Poll implements world.Snapshot.
func (k *Keeper) Poll() (name string, err error, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.name, k.err, k.whole || k.err != nil
}
