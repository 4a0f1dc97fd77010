// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"tandem/internal/core/history"
)

// A VM that runs before its disks have arrived needs a base, which pruning must keep whoever does it. So its host holds that base.
// Placing and releasing a hold only add objects. A hold that is not renewed lapses, because its host may be lost too.
const (
	holdsDir    = "holds/"
	holdForm    = "%016x-%d-" + baseForm // its ID, the day on which it was renewed, and the base
	releaseForm = "%016x-released"

	// HoldTime is how long a hold lasts after its last renewal.
	HoldTime = 30 * 24 * time.Hour
)

// ErrHeld is the error for dropping a branch that has a held base.
var ErrHeld = errors.New("a restored VM is still fetching its disks from that branch: try again when they have arrived, or delete that VM with its disks")

// Hold keeps a base and its packs from being pruned.
type Hold struct {
	ID   uint64   `json:"id"` // random
	Base BaseName `json:"base"`
}

// Hold places or renews a hold.
func (h *History) Hold(ctx context.Context, hold Hold) error {
	b := hold.Base
	return h.bucket.Put(ctx, h.dir+holdsDir+fmt.Sprintf(holdForm, hold.ID, Now()/day, b.Time, b.Run, b.Last, b.Parent), nil)
}

// Release ends a hold.
func (h *History) Release(ctx context.Context, hold Hold) error {
	if _, err := h.Open(ctx); err != nil { // a directory may not be mounted
		return err
	}
	return h.bucket.Put(ctx, h.dir+holdsDir+fmt.Sprintf(releaseForm, hold.ID), nil)
}

// Continuing returns the history in which the author's first base builds on the base that its VM was restored from.
func (h History) Continuing(restored BaseName) *History { h.restored = restored; return &h }

// listedAs returns the base of the listing that has a name.
func (t *tree) listedAs(n BaseName) (BaseName, bool) {
	i := slices.IndexFunc(t.bases, func(b BaseName) bool { return b.Time == n.Time && b.name() == n.name() })
	if i < 0 {
		return BaseName{}, false
	}
	return t.bases[i], true
}

// keepHeld keeps the bases that are held. It returns the objects of the holds that are over, in an order in which they can be deleted.
func (p *pruner) keepHeld(ctx context.Context) (over, releases []string) {
	type listedHold struct {
		Hold
		Object
	}
	var holds []listedHold
	released := map[uint64]bool{}
	p.notice(p.bucket.List(ctx, p.dir+holdsDir, "", func(o Object) bool {
		var h Hold
		if _, err := fmt.Sscanf(o.Name, holdForm, &h.ID, new(history.Millis), &h.Base.Time, &h.Base.Run, &h.Base.Last, &h.Base.Parent); err == nil {
			holds = append(holds, listedHold{h, o})
		} else if _, err := fmt.Sscanf(o.Name, releaseForm, &h.ID); err == nil {
			released[h.ID], releases = true, append(releases, holdsDir+o.Name)
		}
		return true
	}))
	for _, h := range holds {
		switch b, exists := p.tree.listedAs(h.Base); {
		case released[h.ID] || h.stored().uploaded < p.ago(HoldTime):
			over = append(over, holdsDir+h.Name)
		case !exists:
		case p.tree.branchOf(b.Run).Text() == p.Drop:
			p.notice(ErrHeld)
		default:
			p.bases[b] = true
			p.mark(ctx, b)
		}
	}
	return over, releases
}
