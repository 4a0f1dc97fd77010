// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/registry"
	"tandem/internal/services/filedisk"
)

// idleBed is host a with its copy of an idle disk, which has no checksums at first.
type idleBed struct {
	*Storage
	t     *testing.T
	it    item
	path  string
	right []byte
}

func newIdleBed(t *testing.T) *idleBed {
	lh, rc := recordstest.Host(t, "a")
	b := &idleBed{t: t, it: item{client.DiskData, "db", recordstest.Disk}, right: bytes.Repeat([]byte{5}, filedisk.PieceSize),
		Storage: NewStorage(lh, rc, nil, processes.NewTable(lh, rc, nil, nil), nil, tasks.NewRunner(lh, rc, nil))}
	b.path = b.pathOf(b.it)
	b.must(errors.Join(os.MkdirAll(filepath.Dir(b.path), 0o700), os.WriteFile(b.path, b.right, 0o600)))
	return b
}

func (b *idleBed) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

// change changes one byte, without a new time of modification.
func (b *idleBed) change(to byte) {
	data, modified := bytes.Clone(b.right), b.changed(b.it)
	data[600] = to
	b.must(errors.Join(os.WriteFile(b.path, data, 0o600), os.Chtimes(b.path, time.Time{}, modified)))
}

// scrub returns the number of sectors that are reported as damaged.
func (b *idleBed) scrub() uint64 {
	d, err := b.scrubDisk(b.t.Context(), b.it, 1<<40)
	if b.must(err); d.Sectors > 0 {
		d.Kind = b.it.Kind
	}
	b.scrubbed.change(b.it, func(r *scrubbed) { r.Damage, r.Changed = d, b.changed(b.it) })
	return d.Sectors
}

// Damage that was found stays when a disk loses its checksums, as it does when it is copied. If its content is not known, it stays until a peer confirms the data.
func TestIdleDamageOutlastsChecksums(t *testing.T) {
	b := newIdleBed(t)
	dropChecksums := func() { b.must(os.Remove(b.path + filedisk.IntentsSuffix)) }
	stays := func() bool { first := b.scrub(); return first == 1 && b.scrub() == 1 }
	b.scrub()
	if b.change(9); b.scrub() != 1 {
		t.Fatal("the only copy has got no checksums")
	}
	if dropChecksums(); !stays() {
		t.Error("the damage was sealed")
	}
	s, _ := recordstest.WithCopies(map[string][]registry.Claim{"a": recordstest.Claims(5, "P"), "b": recordstest.Claims(5, "P")})
	clear(s.Alive)
	b.records.SetNewest(s)
	b.change(8)
	if dropChecksums(); !stays() {
		t.Error("the finding has ended while the other copy is down")
	}
}

// A sector gets a checksum only if a current peer has the same data, or if there is no such peer.
func TestIdleDiskIsSealedByAgreement(t *testing.T) {
	current, stale := recordstest.Claims(5, "P"), recordstest.Claims(4, "O")
	for name, c := range map[string]struct {
		claims                   []registry.Claim
		failure                  error
		sealsSame, sealsDiffered bool
	}{
		"a current peer":        {current, nil, true, false},
		"a peer with no answer": {current, os.ErrDeadlineExceeded, false, false},
		"only a stale peer":     {stale, nil, true, true},
	} {
		b := newIdleBed(t)
		b.change(9)
		view, _ := recordstest.WithCopies(map[string][]registry.Claim{"a": current, "b": c.claims})
		d, err := b.openIdle(b.it)
		b.must(err)
		s, err := d.Scan(0)
		b.must(err)
		newComparison(view, b.it, "a").accept(d, s, func(client.Node) ([]byte, error) { return b.right, c.failure })
		b.must(errors.Join(d.Seal(), d.Close()))
		f, err := os.Open(b.path)
		b.must(err)
		sums, other := filedisk.NewChecker(f, filedisk.PieceSize), make([]byte, filedisk.SectorSize)
		if same, differed := sums.Check(other, 0) != nil, sums.Check(other, 512) != nil; same != c.sealsSame || differed != c.sealsDiffered {
			t.Errorf("%s: an equal sector is sealed: %v; a different one: %v", name, same, differed)
		}
		sums.Close()
		b.must(f.Close())
	}
}
