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
	lostTime = slowTime - slowTime/slowdown
)

// turnFunc is the turn of a loop. It returns when the next one is due.
type turnFunc = func() (next world.Time, done bool)

// pastClock is the clock of a copy. It is made of a host's clock that begins at 0.
type pastClock interface {
	world.Clock
	// turn runs a turn that goes by this clock, for a loop that goes by the host's.
	turn(turnFunc) (next world.Time, done bool)
}

// dateless makes sure that not even a reboot brings the guest to the present.
type dateless struct{}

func (dateless) Wall() uint64 { return 0 }

// slowClock is the pastClock for the JIT, which executes the guest at full speed meanwhile.
type slowClock struct {
	dateless
	host world.Clock
}

func (c slowClock) Now() world.Time {
	now := c.host.Now()
	return max(now/slowdown, now-lostTime)
}

func (c slowClock) turn(guest turnFunc) (world.Time, bool) {
	next, done := guest()
	if next < slowTime/slowdown {
		return next * slowdown, done
	}
	return min(next, ft.Never-lostTime) + lostTime, done
}

// haltingClock is the pastClock for KVM, whose processors count the time themselves. The guest runs for a slice, and is then frozen.
type haltingClock struct {
	dateless
	host   world.Clock
	freeze func()

	lost   world.Time // while the guest was frozen
	froze  world.Time // when that last began, by this clock
	frozen bool
}

const slice = world.Time(2 * time.Millisecond)

func (c *haltingClock) Now() world.Time { return c.host.Now() - c.lost }

func (c *haltingClock) turn(guest turnFunc) (world.Time, bool) {
	if now := c.host.Now(); c.frozen && now < c.thaws() {
		return c.thaws(), false
	} else if c.frozen {
		c.frozen, c.lost = false, now-c.froze
	}
	next, done := guest()
	switch {
	case c.host.Now() >= slowTime:
		return min(next, ft.Never-c.lost) + c.lost, done
	case c.Now() < c.froze+slice:
		return min(next, c.froze+slice) + c.lost, done
	}
	c.freeze()
	c.frozen, c.froze = true, c.Now()
	return c.thaws(), done
}

func (c *haltingClock) thaws() world.Time { return min(c.froze*slowdown, slowTime) }
