// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// A disk that never rests still clears the bits of what is no longer written, so a crash voids only the checksums of recent writes.
// Scattered writes need few syncs of the bitmap.
func TestBusyDiskSettles(t *testing.T) {
	const size = 1 << 30
	path := filepath.Join(t.TempDir(), "disk.raw")
	succeed(t, errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, size)))
	f, err := OpenFile(path, Options{})
	succeed(t, err)
	defer f.Close()
	c, sector := f.KeepChecksums(path, nil), make([]byte, SectorSize)
	defer c.Hold()()
	for off := uint64(0); off < size; off += PieceSize {
		succeed(t, f.WriteAt(sector, off))
	}
	if c.saves > 64 {
		t.Errorf("1024 regions have needed %d saves", c.saves)
	}
	for i, now := 0, time.Now(); i < 12; i, now = i+1, now.Add(settleTime) {
		succeed(t, f.WriteAt(sector, 0))
		c.Tend(now)
	}
	if stored := c.intents.stored; c.resting || !stored.covers(0, SectorSize) || stored.hasAny(PieceSize, size) {
		t.Errorf("the bitmap is %x", stored)
	}
}
