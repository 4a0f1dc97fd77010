// SPDX-License-Identifier: Apache-2.0

package blk_test

import (
	"testing"

	"tandem/internal/machine/event"
	"tandem/internal/machine/virtio"
	"tandem/internal/machine/virtio/blk"
	"tandem/internal/machine/virtio/internal/virtiotest"
)

// FreeBSD uses all of seg_max in an indirect table. Older versions of viostor, the driver for Windows, ignore seg_max.
// A request of the greatest length also survives a snapshot.
func TestLongChains(t *testing.T) {
	for _, c := range []struct {
		strict   bool
		segments uint16
		taken    bool
	}{{true, 254, true}, {true, 255, false}, {false, 513, true}, {false, 514, false}} {
		f := &fixture{}
		f.Guest = virtiotest.New(t, maker(&f.dev, blk.Config{Quirks: virtio.Quirks{Strict: c.strict}, Capacity: capacity}))
		f.Start(features, 256)
		r, size := f.Rings[0], 16*(uint32(c.segments)+2)
		table := f.Alloc(int(size))
		r.Describe(table, 0, f.Data(header(in, 0)), true, 1)
		for i := range c.segments {
			r.Describe(table, i+1, f.Space(512), true, i+2)
		}
		r.Describe(table, c.segments+1, f.Space(1), false, 0)
		const indirect = 4
		r.WriteDesc(r.Desc, 0, table, size, indirect, 0)
		r.MakeAvailable(0)
		if r.Kick(); f.NeedsReset() == c.taken {
			t.Fatalf("%+v: the device has failed: %v", c, f.NeedsReset())
		}
		if c.taken {
			q, twin := f.request(), f.fork()
			if twin.done(q, event.DiskOK, pattern(512*int(c.segments))); len(twin.Rings[0].Collect()) != 1 {
				t.Errorf("%+v: the request does not complete", c)
			}
		}
	}
}

// FreeBSD turns max_discard_sectors into bytes in 32 bits, sends discards of that size, and repeats their first
// sector in the header.
func TestFreeBSDDiscard(t *testing.T) {
	f := boot(t)
	f.dev.Resize(1 << 40)
	bytes := uint32(f.Config(36, 4)) * 512
	f.ask(discard, 8, f.Data(segment(8, bytes/512, 0)))
	if q := f.request(); q.Op != event.DiskDiscard || q.Offset != 8*512 || q.Length != f.Config(36, 4)*512 {
		t.Errorf("the request is %+v", q)
	}
}

// OpenBSD puts the sector of a SYNCHRONIZE CACHE command into the header of a flush.
func TestOpenBSDFlush(t *testing.T) {
	f := boot(t)
	f.ask(flush, capacity)
	if q := f.request(); q.Op != event.DiskFlush || q.Offset != 0 {
		t.Errorf("the request is %+v", q)
	}
}
