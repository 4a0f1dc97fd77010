// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"testing"

	"tandem/internal/core/ft"
	"tandem/internal/core/world"
	"tandem/internal/core/world/changes"
	"tandem/internal/machine/event"
)

// takesAll is a disk that never answers.
type takesAll struct{ world.Disk }

func (takesAll) Submit(event.DiskRequest) {}

// A guest that would write four pieces for each one that is sent is slowed down until few blocks are left, and no
// longer than the backup stores what it gets.
func TestResyncCatchesUp(t *testing.T) {
	const size, piece = 1 << 30, diskPiece * diskBlock
	c := &resync{size: size, blocks: size / diskBlock, scope: changes.NewBitmap(size), marked: changes.NewBitmap(size)}
	c.marked.SetRange(0, size)
	r := &resyncer{resyncerNeeds: &leader{live: &live{Replica: &Replica{}}}, disks: &[event.MaxSlots]world.Disk{takesAll{}}, resyncing: resyncing{disks: []*resync{c}}}
	x, write := &r.resyncing, event.DiskRequest{Op: event.DiskWrite, Length: piece}
	var now ft.Time
	var written uint64
	for !c.nearlyDone() {
		if c.read > 3*c.blocks {
			t.Fatalf("%d blocks are left after %d were sent", c.marked.Count(), c.read)
		}
		for n := 0; n < 4*resyncReads && !x.slows(write, now); n++ {
			x.charge(write)
			x.changed(write)
			write.Offset, written = (write.Offset+piece)%size, written+piece
		}
		if x.slows(event.DiskRequest{Op: event.DiskRead, Length: piece}, now) || x.slows(write, now+resyncPatience) {
			t.Fatal("a read waits, or a write waits for a backup that stores nothing")
		}
		now += ft.Millisecond
		c.reads, c.stored = nil, now
		r.readPieces(c)
		c.renewCredit(now)
	}
	if x.slows(write, now) || written < size/2 {
		t.Errorf("the guest wrote only %d MiB meanwhile, or it still waits", written>>20)
	}
}
