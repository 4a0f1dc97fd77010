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
	d.Accept(scan(0), func(int, []byte) bool { return true })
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

// Known damage is repaired from another copy even if the disk has lost its checksums since.
func TestIdleRepairWithoutChecksums(t *testing.T) {
	f := newTrackedFile(t)
	f.write(1, 512)
	f.must(f.Close())
	right, err := os.ReadFile(f.path)
	f.must(err)
	f.rot(600)
	scan := func(known ...Finding) (*Idle, Scanned) {
		d, err := OpenIdle(f.path)
		f.must(err)
		t.Cleanup(func() { d.Close() })
		d.Recall(known)
		s, err := d.Scan(0)
		f.must(err)
		return d, s
	}
	_, first := scan()
	f.must(os.Truncate(f.path+SumsSuffix, sumsOffset))
	d, again := scan(first.Finding)
	f.must(d.Repair(again, right[:PieceSize]))
	if _, last := scan(first.Finding); again.Sectors != 1 || !bytes.Equal(last.piece.Data, right[:PieceSize]) || last.Sectors != 0 {
		t.Errorf("%d sectors are damaged before the repair, and %d after it", again.Sectors, last.Sectors)
	}
}
