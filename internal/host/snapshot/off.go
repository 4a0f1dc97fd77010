// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"tandem/internal/machine/event"
)

// ErrOff says that a snapshot has no machine to go on with.
var ErrOff = errors.New("it was taken while the VM was off, so it has disks but no memory: restore it with 'tandem snapshot restore', or create a VM from it with 'tandem clone --snapshot'")

// KeepDisks makes a snapshot of a VM that is off, in its folder: the machine's file has nothing in it. Open opens
// what a disk holds; last is asked whether all is as it was, before the snapshot counts.
func KeepDisks(ctx context.Context, dir string, number uint64, slots []event.DeviceID, open func(event.DeviceID) (Source, error), last func() error) (err error) {
	k := &Keeper{dir: dir, name: Name(number), meter: newMeter(dir, Name(number)), sums: sums{}}
	machine := filepath.Join(dir, k.name+machineSuffix)
	defer k.meter.remove()
	defer func() {
		if err != nil {
			for _, path := range append(k.files, machine) {
				os.Remove(path + partSuffix)
			}
		}
	}()
	for _, slot := range slots {
		from, err := open(slot)
		if err != nil {
			return err
		}
		path := diskPath(filepath.Join(dir, k.name), slot)
		k.files = append(k.files, path)
		err = k.makeDisk(ctx, slot, from)
		from.Close()
		if err != nil {
			return err
		}
	}
	if err := k.make(machineSlot, func(f *os.File, _ *summer) error { return f.Sync() }); err != nil {
		return err
	}
	if err := k.writeSums(); err != nil {
		return err
	}
	if err := last(); err != nil {
		return err
	}
	return k.finish(machine)
}
