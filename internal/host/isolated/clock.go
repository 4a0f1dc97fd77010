// SPDX-License-Identifier: Apache-2.0

package isolated

import (
	"time"

	"tandem/internal/core/ft"
	"tandem/internal/core/world"
)

// At first a copy's time passes slowly, so that a check ends before the guest's next job is due. It can't stand still, because the
// guest's scheduler needs it, and a guest that is booting needs much of it.
const (
	slowTime = world.Time(10 * time.Second)
	slowdown = 20
)

// pastClock has no date, so that not even a reboot brings the guest to the present.
type pastClock struct {
	host world.Clock // it begins at 0
	slow world.Time  // of the host
}

func (pastClock) Wall() uint64 { return 0 }

func (c pastClock) Now() world.Time {
	now := c.host.Now()
	return max(now/slowdown, now-c.lost())
}

func (c pastClock) lost() world.Time { return c.slow - c.slow/slowdown }

// onHost returns the host's time at which this clock shows a time.
func (c pastClock) onHost(t world.Time) world.Time {
	if t < c.slow/slowdown {
		return t * slowdown
	}
	return min(t, ft.Never-c.lost()) + c.lost()
}
