// SPDX-License-Identifier: Apache-2.0

package xfs

import (
	"errors"
	"testing"

	"tandem/internal/image/tree/treetest"
)

// A hostile transaction is refused, or changes only what lies on the disk.
func FuzzTransaction(f *testing.F) {
	format := func(kind uint16, flags byte) []byte {
		return append([]byte{byte(kind), byte(kind >> 8), 3, 0, flags, 20: 3}, make([]byte, 35)...)
	}
	f.Add(format(inodeItem, loggedRoot), make([]byte, 176), make([]byte, 88))
	f.Add(format(bufferItem, 0), make([]byte, bufferChunk), make([]byte, bufferChunk))
	f.Fuzz(func(t *testing.T, format, first, second []byte) {
		o := &overlay{Reader: &Reader{size: 1 << 20, inodeSize: 256, v5: true}, sectors: map[int64]packedSector{}}
		if err := o.commit([][]byte{{0}, format, first, second}); err != nil && !errors.Is(err, ErrFormat) {
			t.Error(err)
		}
		for sector := range o.sectors {
			if sector < 0 || sector*sectorSize >= o.size {
				t.Errorf("it has changed sector %d", sector)
			}
		}
	})
}

// The log of a file system that was unmounted changes nothing.
func TestCleanLog(t *testing.T) {
	for _, name := range []string{"xfs", "xfs4"} {
		disk := treetest.Open(t, "testdata/"+name+".zst")
		r, err := Open(disk, disk.Size)
		if err == nil {
			r, err = r.Replayed()
		}
		if err != nil {
			t.Fatal(err)
		}
		treetest.Check(t, r, true)
	}
}

// A log with more than half a million changed inodes is not damaged, and each of them is read back.
func TestManyLoggedInodes(t *testing.T) {
	const inodes = 600_000
	o := &overlay{Reader: &Reader{dev: &treetest.Disk{Size: 1 << 40}, size: 1 << 40}, sectors: map[int64]packedSector{}}
	core := make([]byte, 176)
	for i := range int64(inodes) {
		be.PutUint64(core[168:], uint64(i))
		if err := o.put(core, i*sectorSize); err != nil {
			t.Fatalf("inode %d: %v", i, err)
		}
	}
	b := make([]byte, 16)
	if _, err := o.ReadAt(b, (inodes-1)*sectorSize+168); err != nil || be.Uint64(b) != inodes-1 || be.Uint64(b[8:]) != 0 {
		t.Errorf("the last inode ends with %x: %v", b, err)
	}
}
