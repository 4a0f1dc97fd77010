// SPDX-License-Identifier: Apache-2.0

package tiebreak

import "slices"

const (
	// askEvery is the time between two requests for a promise. It is also how long each waits for its answer.
	askEvery = Second
	// silence is how long the other server must give no sign of life. It is longer than the time between two test frames.
	silence = 3 * Second
	// longSilence replaces silence before an order that would end a VM without fault tolerance.
	longSilence = 15 * Second
	// leeway is how much later than its first chance an order may begin, because signs of life and answers from the LAN come only
	// once a second.
	leeway = 3 * Second
	// drift is how much sooner a server stops relying on a promise, because the two clocks may run at different rates.
	drift = Second

	// MaxTime bounds the times of a Term. Two devices that each take MaxDeviceTime need less.
	MaxTime = 360 * Second
	// MaxDeviceTime is the longest time that a usable fence device may take.
	MaxDeviceTime = 60 * Second
)

// Term says how long the answer to a request for a promise counts.
type Term struct {
	Turn    Time `json:"turn_ns"`    // how long the second server gives no order
	Promise Time `json:"promise_ns"` // how long the reservations are neither used nor released
}

// UntimedTerm is the least term for a device whose test has measured no times, and for a stored promise.
var UntimedTerm = Term{Turn: 16 * Second, Promise: 25 * Second}

// IsValid reports whether a Term may be granted.
func (t Term) IsValid() bool { return min(t.Turn, t.Promise) > 0 && max(t.Turn, t.Promise) <= MaxTime }

func (t Term) atLeast(o Term) Term { return Term{max(t.Turn, o.Turn), max(t.Promise, o.Promise)} }

// Device is a fence device. Its times count from the start of its agent. They are 0 if the device was tested by release 0.9,
// which did not measure them.
type Device struct {
	Ready    bool
	Cuts     Time // until the server has stopped answering
	Confirms Time // until the device has said that it is off
}

// allowances returns how long a device may take to cut the power, and to confirm that.
func (d Device) allowances() (cut, confirm Time) {
	if d.Confirms == 0 {
		return 3 * Second, 3 * Second // as release 0.9 assumes
	}
	allow := func(t Time) Time { return t + t/4 + Second }
	return allow(d.Cuts), allow(max(d.Cuts, d.Confirms))
}

// quietTime is how long the other server must have been silent before an order.
func (s *Server) quietTime() Time {
	if slices.ContainsFunc(s.records.VMs, func(v VM) bool { return v.OnOther && !v.FT }) {
		return longSilence
	}
	return silence
}

// longestGap is the longest time between two answers from a LAN that works.
func (s *Server) longestGap() Time { return max(s.sight.ServedEvery, Second) * 5 / 2 }

// firstChance is how long after the last answer this server can give an order at the earliest.
func (s *Server) firstChance() Time {
	wait := s.quietTime() + max(0, s.sight.ServedEvery-Second)
	for _, c := range s.sight.Copies {
		wait = max(wait, c.PeerTimeout)
	}
	if !s.sight.First {
		wait = max(wait, s.otherTurn)
	}
	return wait
}

// term returns the Term that this server needs. The test of a device does not show whether the time is spent in the agent or in
// the device. So the agent gets the whole time, and the device gets the whole time again, because the agent may reach the device
// only at its last moment.
func (s *Server) term() Term {
	cut, confirm := s.sight.Device.allowances()
	agentEnds := s.firstChance() + leeway + cut
	t := Term{Turn: min(agentEnds+cut, MaxTime), Promise: min(agentEnds+confirm+drift, MaxTime)}
	if s.sight.Device.Confirms == 0 {
		return t.atLeast(UntimedTerm)
	}
	return t
}

// Outlook returns the longest time that clients may have to wait: for this server's order, or else for the end of the promise
// that it has received. timely is false if even the longest term is too short for an order.
func (s *Server) Outlook() (pause Time, timely bool) {
	t := s.term()
	return t.Promise, s.firstChance()+askEvery+s.sight.Device.Cuts <= s.lastMoment(t.Turn, t.Promise-drift)
}

// lastMoment returns when an agent must be ended, given the ends of this server's turn and of its promises.
func (s *Server) lastMoment(turnEnds, promisesEnd Time) Time {
	cut, confirm := s.sight.Device.allowances()
	if s.sight.First {
		return min(turnEnds-cut, promisesEnd-confirm)
	}
	return promisesEnd - confirm
}
