// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"bytes"
	"errors"
	"os"
	"testing"
)

// An idle disk gets the checksums that it lacks. It is repaired only with data that matches them, and stays the disk that it was.
// A VM can open it at any time, which ends the verification.
func TestIdleDisk(t *testing.T) {
	f := newTrackedFile(t)
	f.must(f.Close())
	right := bytes.Repeat([]byte{5}, PieceSize)
	f.must(os.WriteFile(f.path, right, 0o600))
	if _, err := OpenIdle(f.path); !errors.Is(err, ErrUnclosed) {
		t.Fatalf("a disk from elsewhere: %v", err)
	}
	f.open()
	f.Pair(7)
	f.must(f.Close())
	d, err := OpenIdle(f.path)
	f.must(err)
	defer d.Close()
	scan := func(damaged uint64) Scanned {
		t.Helper()
		s, err := d.Scan(0)
		if f.must(err); s.Sectors != damaged {
			t.Fatalf("%d sectors are damaged, want %d", s.Sectors, damaged)
		}
		return s
	}
	scan(0)
	f.must(d.Seal())
	f.rot(600)
	f.must(d.Repair(scan(1), bytes.Repeat([]byte{6}, PieceSize)))
	f.must(d.Repair(scan(1), right))
	sound := scan(0)
	if f.open(); len(f.Pairings()) != 1 || f.damaged(0) {
		t.Errorf("the repair counts as a change, or has failed: %s", f.Fault())
	}
	if _, err := d.Scan(0); !errors.Is(err, ErrChanging) || !errors.Is(d.Repair(sound, right), ErrChanging) {
		t.Errorf("the disk of a running VM is verified: %v", err)
	}
}
