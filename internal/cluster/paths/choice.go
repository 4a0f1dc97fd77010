// SPDX-License-Identifier: Apache-2.0

package paths

import "errors"

// The networks between two hosts.
const (
	First  = 0
	Second = 1
)

// Times, in rounds of probes. They are counted in rounds so that a host that was stopped for a while does not blame a network.
const (
	// lead is how many more rounds the other network must have answered before the traffic moves to it.
	lead = 4
	// silentRounds without an answer make a link count as down.
	silentRounds = 40
	// probation is how long the first network must work without a break before the traffic returns to it.
	probation = 200
	// slowEvery is the distance between the probes of a peer that has only one network.
	slowEvery = 10
	// meteredEvery replaces slowEvery on a metered link, for as long as that answers.
	meteredEvery = 1200
)

// Why a link is down.
var (
	ErrSilent = errors.New("nothing gets through: check its cables, switches and firewalls")
	ErrMTU    = errors.New("large packets are lost: check the MTU of its interfaces and switches")
)

// link is what one network has answered for one peer.
type link struct {
	small, large uint64 // the newest rounds in which a probe of that size was answered; 0 for none
}

func (l *link) answered(round uint64, large bool) {
	l.small = max(l.small, round)
	if large {
		l.large = max(l.large, round)
	}
}

func (l *link) trouble(round uint64) error {
	switch {
	case round-l.small >= silentRounds:
		return ErrSilent
	case round-l.large >= silentRounds:
		return ErrMTU
	}
	return nil
}

// choice decides which network carries the traffic to one peer. It reads no clock and opens no socket.
type choice struct {
	links  [2]link
	using  int    // First or Second
	began  uint64 // the round of the first probe
	failed uint64 // the last round in which the first network was behind
}

// choose compares the networks with each other, so a peer that is busy, stopped or dead changes nothing.
func (c *choice) choose(round uint64) {
	first, second := c.links[First], c.links[Second]
	leads := func(a, b link) bool { return a.large >= max(b.large, c.began)+lead }
	switch {
	case leads(second, first):
		c.using, c.failed = Second, round
	case leads(first, second), first.large >= max(c.failed, c.began)+probation:
		c.using = First
	}
}
