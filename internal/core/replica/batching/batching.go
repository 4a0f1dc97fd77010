// SPDX-License-Identifier: Apache-2.0

// Package batching decides how a replica treats its guest's requests: one by one, or in batches.
//
// It estimates how many requests wait inside the guest, and makes a Plan from that one number:
//
//	waiting requests                 what the replica does
//	none or one                      passes each input and output on at once
//	several                          keeps new inputs outside for a while, so that they share an interrupt
//	several, again and again (load)  also collects the guest's frames only now and then, and leaves
//	                                 the system calls to another thread
//
// A TCP connection has a request waiting from when the guest receives data on it until the guest sends data
// on it. Each UDP datagram is a request, and any datagram that is sent answers one. A disk completion waits until
// the guest makes its next disk request. The estimate is too high when inputs need no answer. So it is reset when
// the guest goes idle, and requests that stay unanswered for a whole period are forgotten.
//
// # Why does the replica decide what is batched, and not the network card?
//
// Whatever a device decides is part of a machine version for ever. The step at which an input arrives is in the log
// anyway, so the replica can hold inputs back by any rule, for all machine versions. Only the interrupt for transmitted
// frames needed a new version, because no input causes it.
//
// The replica also decides when a loaded guest's network card is muted and polled, with log entries (from machine
// version 13). The frames of one slice then leave together, without an exit or an output mark for each. They would have
// waited for the end of the slice anyway. Only the guest's ring says that a card is muted, so a copy that takes over in
// that state finds out by itself.
//
// The rule counts unanswered connections rather than frames per second. A rate cannot tell one fast client, who must
// not wait, from twenty slow ones, who lose nothing by waiting. Counting frames fails because many answers have more
// than one. UDP is the exception: a resolver sends all its queries from one port, so each datagram counts.
//
// A special case on this path is kept only if it gains 5 % in a paired run. These gain less: delaying log entries so
// that they share a message, polling the channel less often, and serving the channels of several backups from another
// thread.
package batching

import (
	"math/bits"

	"tandem/internal/core/ft"
	"tandem/internal/core/vswitch"
	"tandem/internal/machine/event"
)

const (
	waitPerRequest = 100 * ft.Microsecond // how long inputs may be held for each waiting request
	maxWait        = ft.Millisecond       // and at most

	period       = 10 * ft.Millisecond
	loadRequests = 16         // so many requests that queue behind others in one period are a load
	loadLasts    = 3 * period // so that a short pause of the clients or the host does not end it

	// CollectEvery is how long a muted guest runs before its frames are collected. If it ran until all
	// requests were answered, the guest and its clients would take turns instead of working at the same time.
	CollectEvery = 250 * ft.Microsecond
)

// Plan is what a replica is to do for now.
type Plan struct {
	Hold   bool    // leave new inputs with the devices
	Mute   bool    // do not stop the guest for each frame that it sends
	Loaded bool    // have another thread make the system calls
	Until  ft.Time // ask again by then
}

// Controller watches a guest's inputs and outputs. Its zero value is ready for use.
type Controller struct {
	flows       uint64 // the connections with a request, by hash
	stale       uint64 // those among them that have had no traffic in this period
	datagrams   int
	fresh       int // datagrams that have come in this period
	completions int
	holdUntil   ft.Time

	periodEnd   ft.Time
	queued      int // requests that had to queue behind others in this period
	loadedUntil ft.Time
}

// waiting is the estimate. A disk completion may belong to a client's request, so the two are not added.
func (c *Controller) waiting() int {
	return max(bits.OnesCount64(c.flows)+c.datagrams, c.completions)
}

// Received counts an input that the guest was given.
func (c *Controller) Received(now ft.Time, in event.Input) {
	before := c.waiting()
	switch in := in.(type) {
	case event.DiskDone:
		c.completions++
	case event.Frames:
		for _, f := range in.Frames {
			switch hash, kind := vswitch.Flow(f.Data); kind {
			case vswitch.Stream:
				c.flows |= 1 << (hash % 64)
				c.stale &^= 1 << (hash % 64)
			case vswitch.Datagram:
				c.datagrams++
				c.fresh++
			}
		}
	default:
		return
	}
	c.queued += max(c.waiting()-max(before, 1), 0)
	c.holdUntil = now + min(ft.Time(c.waiting())*waitPerRequest, maxWait)
}

// Emitted counts an output of the guest.
func (c *Controller) Emitted(o event.OutputBody) {
	switch o := o.(type) {
	case event.DiskRequest:
		c.completions = max(c.completions-1, 0)
	case event.FrameOut:
		switch hash, kind := vswitch.Flow(o.Frame.Data); kind {
		case vswitch.Stream:
			c.flows &^= 1 << (hash % 64)
		case vswitch.Datagram:
			c.datagrams = max(c.datagrams-1, 0)
		}
	}
}

// Plan corrects the estimate, and decides.
func (c *Controller) Plan(now ft.Time, idle bool) Plan {
	if idle {
		c.flows, c.datagrams = 0, 0
	}
	if idle || now >= c.holdUntil {
		c.completions = 0
	}
	if now >= c.periodEnd {
		if c.queued >= loadRequests {
			c.loadedUntil = now + loadLasts
		}
		c.flows, c.datagrams = c.flows&^c.stale, min(c.datagrams, c.fresh)
		c.periodEnd, c.queued, c.stale, c.fresh = now+period, 0, c.flows, 0
	}
	p := Plan{Hold: c.waiting() > 1 && now < c.holdUntil, Loaded: now < c.loadedUntil, Until: ft.Never}
	switch p.Mute = p.Hold && p.Loaded; {
	case p.Hold:
		p.Until = c.holdUntil
	case p.Loaded:
		p.Until = c.loadedUntil
	}
	return p
}
