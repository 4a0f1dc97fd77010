// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"tandem/internal/core/ft"
	"tandem/internal/machine/event"
)

// leastWallLag is how far a guest's date may be behind the host's without being corrected.
const leastWallLag = event.TicksPerSecond / 10

// catchUpWall gives a machine that stands at a reset, or is resumed, the host's date. The next Clock entry
// carries the jump to the backup and into recordings.
func (r *live) catchUpWall() {
	r.now = r.clock()
	lag := r.m.WallLag(r.w.Clock.Wall())
	pending := max(r.pace.ticks(r.now), r.m.Time()) - r.m.Time() // which that entry adds anyway
	if lag > pending+leastWallLag {
		r.pace.origin = r.now - ft.Time(r.m.Time()+lag)*nsPerTick
		r.pace.arrears = arrears{}
	}
}
