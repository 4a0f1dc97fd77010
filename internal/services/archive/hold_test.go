// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"errors"
	"fmt"
	"testing"

	"tandem/internal/core/history"
)

// A held base outlasts its retention and the dropping of its branch, until the hold is released or lapses. A new branch builds on it.
func TestHeldBase(t *testing.T) {
	for _, released := range []bool{true, false} {
		w := newWorld(t, 0)
		g := w.newGuest(1)
		g.hours(3)
		held, want := g.base, g.disk
		hold := Hold{ID: 5, Base: held.BaseName}
		w.must(w.honest().Hold(t.Context(), hold))
		g.hours(6 * 24)
		isKept := func() bool {
			_, err := w.prune(usual)
			w.must(err)
			var disk [4]string
			err = w.honest().NewReader().Read(t.Context(), held.Images["disk0"], 0, 4, func(n uint64, b []byte) error { disk[n] = string(b); return nil })
			_, gone := w.honest().Base(t.Context(), held.BaseName)
			return err == nil && gone == nil && disk == want
		}
		if _, err := w.prune(Pruning{Retention: usual.Retention, Drop: Branch(1).Text()}); !errors.Is(err, ErrHeld) || !isKept() {
			t.Fatalf("the held base is gone, or its branch could be dropped: %v", err)
		}
		parent, err := w.newGuest(2).h.Continuing(hold.Base).Newest(t.Context())
		if w.must(err); parent.Time != held.Time {
			t.Errorf("the restored VM builds on the base of %d instead of %d", parent.Time, held.Time)
		}
		if released {
			w.must(w.honest().Create(t.Context(), "test"))
			w.must(w.honest().Release(t.Context(), hold))
		} else {
			w.now += history.Millis(HoldTime.Milliseconds())
		}
		if isKept() || len(w.names(holdsDir)) > 0 {
			t.Errorf("released: %v; the base has stayed, or these: %q", released, w.names(holdsDir))
		}
	}
}

// The size of an image is estimated, and its holes are found, without reading its blocks.
func TestEstimateAndNextData(t *testing.T) {
	w := newWorld(t, 0)
	b, blocks := w.honest().NewBuilder(nil, w.now), []uint64{1 << 20, 1<<20 + 500}
	for block := range uint64(3 * fanout) {
		blocks = append(blocks, block)
	}
	for _, block := range blocks {
		w.must(b.Apply(t.Context(), "disk0", []Change{{First: block, End: block + 1, Data: fmt.Append(nil, block)}}))
	}
	w.must(b.Resize(t.Context(), "disk0", 1<<40))
	base, err := b.Commit(t.Context(), Base{BaseName: BaseName{Time: w.now}})
	w.must(err)
	r, img := w.honest().NewReader(), base.Images["disk0"]
	estimate, err := r.Estimate(t.Context(), img)
	if exact := uint64(len(blocks)) * history.BlockSize; err != nil || estimate < exact || estimate > exact+exact/10 {
		t.Errorf("%d bytes are estimated as %d: %v", exact, estimate, err)
	}
	for from, want := range map[uint64]uint64{7: 7, 3 * fanout: 1 << 20, 1<<20 + 1: 1<<20 + 500, 1<<20 + 501: img.Blocks()} {
		if next, err := r.NextData(t.Context(), img, from); err != nil || next != want {
			t.Errorf("the data from block %d on begins at %d instead of %d: %v", from, next, want, err)
		}
	}
}
