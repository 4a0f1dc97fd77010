// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"bytes"
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/core/replay"
	"tandem/internal/core/world"
	"tandem/internal/machine/event"
)

// # Why are frames passed on over the channel, and not over the LAN?
//
// A frame has its client's address as its source. If the old host sent it again, the switches would look for that
// client at the wrong port. The frames stay in the old taps until the backup has won, so a handover that fails loses
// none either.

// After a handover the LAN keeps sending the guest's frames to the old host, until it has learned the new port. So the
// channel outlives the protocol for a moment, and carries those frames:
//
//	old primary                                      new primary
//	Switch: frames wait in its taps  ─────────────►  claims
//	Halted                           ◄─ Succeeded ─  opens its taps, announces
//	passes on the backlog            ─────────────►  the guest gets that first
//	and whatever else arrives        ─────────────►  what both hosts have received counts once (inflow.go)
//	                                 ◄─────────────  has announced
//	hangs up once it is quiet
//
// The old primary emits nothing, and the new one logs these frames like any others. So no rule of package ft is involved.
//
// A packetRelay has a batch of Frames entries. An empty one ends the backlog, or in the other direction says that the
// new primary has announced. relay.pml is a model of this.

const (
	// relayQuiet is how long no unicast must have come since the announcement, for the LAN to count as having learned.
	relayQuiet = 150 * ft.Millisecond
	// relayLongest ends a relay on a LAN that sends all frames to all ports.
	relayLongest = 2 * ft.Second
)

// outflow is what is left of a primary that has handed over.
type outflow struct {
	line         *line
	quietAt, end ft.Time
	caughtUp     bool // the backlog has been sent
}

// HasLeft reports whether this copy was the primary, and has halted or logged its handover. It takes no input then.
func (r *Replica) HasLeft() bool {
	p, led := r.role.(*primary)
	return led && (p.ft.Leaving() || p.ft.State() == ft.Halted)
}

// hangup ends a line for the protocol. That of a handover stays open for the relay.
func (r *Replica) hangup(l *line) {
	keepsNothing := func(n world.Network) bool { return n != nil && n.Mark() == 0 }
	switch p, leads := r.role.(*primary); {
	case l == r.inflow.line:
	case leads && p.ft.Leaving() && p.ft.State() == ft.Halted && slices.Contains(p.op.whom, l.follower) && slices.ContainsFunc(r.devices.Networks[:], keepsNothing):
		r.outflow = &outflow{line: l, quietAt: r.now + relayQuiet, end: r.now + relayLongest}
	default:
		l.Hangup()
	}
}

// relay is the turn of a copy that has halted, and passes frames on.
func (r *Replica) relay() (next ft.Time, ended bool) {
	o, more := r.outflow, false
	if ev, ok := o.line.Recv(); ok && ev.Kind == world.Disconnected {
		o.end = r.now
	} else if more = ok; ev.Kind == world.Packet && bytes.Equal(ev.Data, []byte{packetRelay}) {
		o.line.announced, o.quietAt = true, r.now+relayQuiet
	}
	if before := r.inflow.line; before != nil { // this copy has only just taken over itself
		if ev, ok := before.Recv(); ok {
			r.relayed(ev)
			more = true
		}
	}
	if o.line.Backlog() >= cloneBacklog && r.now < o.end {
		return r.now + ft.Millisecond, false
	}
	for slot, n := range r.devices.Networks {
		if n != nil {
			more = r.passOn(event.DeviceID(slot), n) || more
		}
	}
	if !more && !o.caughtUp {
		o.caughtUp = true
		o.line.Send([]byte{packetRelay})
	}
	o.line.Flush()
	if next = o.end; o.line.announced && !more && r.inflow.line == nil {
		next = min(next, o.quietAt)
	}
	switch {
	case r.now >= next:
		o.line.Hangup()
		r.outflow = nil
		return r.now, true
	case more:
		return r.now, false
	}
	return next, false
}

// passOn sends some frames of one network, and reports whether there were any.
func (r *Replica) passOn(slot event.DeviceID, n world.Network) bool {
	var frames []event.Frame
	for range maxFramesPerEntry {
		f, ok := r.inflow.next(slot, n, r.now)
		if !ok || n.Mark() != 0 { // that network delivers them again by itself
			break
		}
		if frames = append(frames, f); len(f.Data) > 0 && !isMulticast(f) {
			r.outflow.quietAt = r.now + relayQuiet
		}
	}
	if b := replay.AppendRelayed([]byte{packetRelay}, slot, frames); len(b) > 1 {
		r.outflow.line.Send(b)
	}
	return len(frames) > 0
}

func isMulticast(f event.Frame) bool { return len(f.Data) > 0 && f.Data[0]&1 != 0 }
