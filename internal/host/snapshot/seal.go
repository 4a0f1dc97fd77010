// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"sync"
	"syscall"

	"tandem/internal/base/atomicfile"
)

// IsSealed reports whether the snapshot at a path has checksums.
func IsSealed(path string) bool {
	_, err := os.Lstat(path + sumsSuffix)
	return !errors.Is(err, fs.ErrNotExist)
}

// Seal gives checksums to a snapshot that an earlier release wrote. Whoever deletes or installs snapshots holds lock.
func Seal(ctx context.Context, path string, lock sync.Locker) error {
	before, err := os.Lstat(path + machineSuffix)
	if err != nil {
		return err
	}
	all, err := measure(ctx, stored{path: path}.file)
	if err != nil {
		return err
	}
	lock.Lock()
	defer lock.Unlock()
	if now, err := os.Lstat(path + machineSuffix); err != nil || !os.SameFile(before, now) || IsSealed(path) {
		return err
	}
	return atomicfile.Fill(path+sumsSuffix, 0o600, func(f *os.File) error {
		_, err := f.Write(all.encode())
		if owner, ok := before.Sys().(*syscall.Stat_t); ok && int(owner.Uid) != os.Geteuid() { // the VM's copies read it
			err = errors.Join(err, f.Chown(int(owner.Uid), int(owner.Gid)))
		}
		return err
	})
}

// measure computes checksums from the files of a snapshot. file names the one of a slot.
func measure(ctx context.Context, file func(slot int) string) (sums, error) {
	all := sums{}
	for slot := range machineSlot + 1 {
		from, err := openPlain(file(slot), nil)
		if errors.Is(err, fs.ErrNotExist) && slot != machineSlot {
			continue
		}
		if err != nil {
			return nil, err
		}
		var sum summer
		if err := errors.Join(eachBlock(ctx, from, sum.add), from.Close()); err != nil {
			return nil, err
		}
		sum.add(nil, from.Size())
		all[slot] = sum.result()
	}
	return all, nil
}
