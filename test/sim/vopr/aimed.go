// SPDX-License-Identifier: Apache-2.0

package vopr

import (
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/core/world"
)

// Some states last only a round trip, so a fault at a random time seldom meets them. Whether any seed meets one would then depend
// on the protocol's timing and on the list of faults. The faults in this file wait for such a state instead, and each has a mark
// in Sometimes.

const (
	markHeldPause   = "a primary is paused while it holds an output"
	markPendingKill = "a primary dies while its backup's guest waits for the disk"
	markLateKill    = "a primary dies with outputs that its backup has acknowledged late"
)

// aimTime is how long a fault waits for its moment.
const aimTime = 300 * ms

// aim calls strike as soon as a protected pair is in some state. It does nothing if that state does not come.
func (c *cluster) aim(state func(primary, backup *copyOf) bool, strike func(primary, backup *copyOf)) {
	v := c.anyVM()
	var primary, backup *copyOf
	if c.w.RunUntil(aimTime, func() bool {
		i := slices.IndexFunc(v.copies, func(k *copyOf) bool { return !k.p.Gone() && k.state == ft.Replaying })
		if i < 0 || !v.protected() {
			return false
		}
		primary, backup = v.primary(), v.copies[i]
		return state(primary, backup)
	}) {
		strike(primary, backup)
	}
}

func holdsOutput(primary, _ *copyOf) bool { return primary.Status().Held > 0 }

// pauseHolder lets a primary find an acknowledgement in its socket after its backup has taken over.
func (c *cluster) pauseHolder() {
	c.aim(holdsOutput, func(primary, _ *copyOf) {
		c.res.Marks.Add(markHeldPause)
		c.pause(primary, c.plan.timeout+c.upTo(2*c.plan.timeout))
	})
}

// killDuringRequest makes a backup issue a disk request again.
func (c *cluster) killDuringRequest() {
	c.aim(func(_, backup *copyOf) bool { return len(backup.Machine().PendingDisk()) > 0 }, func(primary, _ *copyOf) {
		c.res.Marks.Add(markPendingKill)
		primary.p.Kill()
	})
}

// killBeforeAck kills a primary after it has logged which outputs have left, and while it still holds later outputs.
func (c *cluster) killBeforeAck() {
	held := false
	hasJustReleased := func(primary, backup *copyOf) bool {
		before := held
		held = holdsOutput(primary, backup)
		return before && !held
	}
	c.aim(hasJustReleased, func(primary, backup *copyOf) {
		late := 2 * c.config(primary).FT.ReleasedAfter
		c.pause(backup, late+us)
		c.w.After(late, func() {
			if !primary.p.Gone() && holdsOutput(primary, backup) {
				c.res.Marks.Add(markLateKill)
				primary.p.Kill()
			}
		})
	})
}

func (c *cluster) pause(k *copyOf, length world.Time) {
	k.p.Pause()
	c.w.After(length, func() {
		if !k.p.Gone() {
			k.p.Resume()
		}
	})
}
