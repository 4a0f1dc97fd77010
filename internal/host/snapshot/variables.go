// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
)

// VariablesSlot is the slot under which a snapshot has the flash with the UEFI variables. No machine has a
// disk there. Stored as a disk, the flash is copied, exported and deleted with the others, and is there for a
// restore without the machine's memory.
const VariablesSlot = maxDisks - 1

const maxFlash = 1 << 20

// Variables implements world.Snapshot.
func (k *Keeper) Variables(flash []byte) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.err != nil {
		return
	}
	path := diskPath(filepath.Join(k.dir, k.name), VariablesSlot)
	k.files = append(k.files, path)
	k.disks.Go(func() {
		<-k.clean
		if err := k.makeDisk(k.ctx, VariablesSlot, FlashSource(flash)); err != nil {
			k.fail(fmt.Errorf("copy the UEFI variables: %w", err))
		}
	})
}

// FlashSource returns a flash as the disk of VariablesSlot.
func FlashSource(flash []byte) Source { return inMemory(flash) }

type inMemory []byte

func (m inMemory) Size() uint64 { return uint64(len(m)) }
func (m inMemory) Close() error { return nil }

func (m inMemory) ReadAt(b []byte, off uint64) error {
	_, err := bytes.NewReader(m).ReadAt(b, int64(off))
	return err
}

// ReadVariables returns the flash of the snapshot at a path, or nil if it has none.
func ReadVariables(path string) ([]byte, error) {
	from, err := OpenDisk(path, VariablesSlot)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer from.Close()
	if from.Size() > maxFlash {
		return nil, fmt.Errorf("the snapshot's UEFI variables have %d bytes, and the limit is %d", from.Size(), maxFlash)
	}
	flash := make([]byte, from.Size())
	return flash, from.ReadAt(flash, 0)
}
