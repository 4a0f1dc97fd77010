// SPDX-License-Identifier: Apache-2.0

package tiebreak

import (
	"cmp"
	"slices"
)

// # Why does a primary wait when the cluster has fence devices?
//
// If it continued at once after a cut cable, it would acknowledge writes that its backup lacks. The other server could
// then switch it off, get a true "off", and lose those writes. It cannot tell that case from a server that died at
// once. So the primary first fences the other server, or waits until a proof against its own server would come too
// late. internal/cluster/tiebreak/fencing.pml loses a write without this rule (WAIT). A witness needs no such wait, so
// we recommend one.
//
// # Why do promises run out, although DRBD waits for ever?
//
// DRBD's resource-and-stonith releases nothing until the other server is confirmed to be off, or both agree again. A
// server that has lost its power has no BMC to confirm anything, and without devices its partner's primaries would have
// continued. So the wait has an end, and all other times follow from it: an order must take effect before that end, and
// the two servers' orders must not overlap. The server that relies on a time asks for it, so the two never need to
// agree on a record.
//
// # Why does a fence device get its measured time twice?
//
// A test does not show whether the agent is slow to log in, or the device is slow to act. An agent that can't reach its
// device keeps trying, and may get through just when a cut ends. So it may run for the measured time, and the device
// gets that time again. This lengthens only the wait for a device that fails, and the second server's wait for its
// turn.
//
// # Why is a server not switched off while it has the only copy of a VM?
//
// A cut that ends by itself would then cost that VM until somebody comes, which is worse than having no device. A VM
// with fault tolerance lacks its backup only for a short time. A VM without it would prevent fencing for good, so its
// server only gets longer to answer.

const (
	// agentPause is the pause after a Probe, before the next one.
	agentPause = Second / 2
	// proofLife is how long a server that was found to be off is assumed to stay off.
	proofLife = 60 * Second
)

// fencing is the part of a Server that switches the other server off, and continues without it.
type fencing struct {
	orderUntil  Time // until when an order is under way; 0 if none is
	servedSince Time // the first answer from the LAN after the last gap

	agent                Action // the run that is under way; its At is 0 if there is none
	nextProbe, nextOrder Time

	offAt    Time // since when the device has said that the other server is off
	isOff    bool // the device has said so to this daemon, and not only to an earlier one
	notified bool // the operator has been told that the other server is off

	continuing   bool
	nextContinue Time
}

// suspectsOther reports whether the other server may be off, or is about to be.
func (s *Server) suspectsOther() bool { return s.missed > s.heard || s.orderUntil != 0 }

// isSilent reports whether the other server has given no sign of life for the time d, although it was asked on all networks.
func (s *Server) isSilent(d Time) bool {
	return s.missed > s.heard+askEvery && s.sight.Looked >= s.heard+d
}

// fence takes the next step of fencing, if one is due: it continues alone, gives an order up, gives an order, or probes.
func (s *Server) fence(now Time) {
	if s.offAt != 0 && now > s.offAt+proofLife {
		s.offAt, s.isOff = 0, false
	}
	s.notified = s.notified && s.offAt != 0
	mayReplaceAgent := s.agent.At == 0 || s.agent.Kind == Probe
	switch until, may := s.mayOrder(now); {
	case s.isOff:
		if s.isSilent(silence) {
			s.onConfirmedOff(now)
		}
	case s.orderUntil != 0 && now >= s.orderUntil && s.offAt == 0:
		s.orderUntil = 0
		s.do(Action{Kind: Notify, News: Unconfirmed})
	case may && now >= s.nextOrder && mayReplaceAgent:
		if s.orderUntil == 0 {
			s.do(Action{Kind: Notify, News: Ordered})
		}
		s.orderUntil = max(s.orderUntil, s.coveredUntil())
		s.run(Action{Kind: SwitchOff, At: now, Until: until})
	case s.suspectsOther() && s.agent.At == 0 && now >= s.nextProbe:
		if until := max(s.got.Until, s.orderUntil); now < until || s.offAt != 0 {
			s.run(Action{Kind: Probe, At: now, Until: max(until, s.offAt+proofLife)})
		}
	}
}

// mayOrder reports whether rules 3 and 5 allow an order to switch the other server off, and when its agent must be ended.
func (s *Server) mayOrder(now Time) (until Time, _ bool) {
	quiet := s.quietTime()
	if !s.sight.Device.Ready || !s.isSilent(quiet) {
		return 0, false
	}
	// After a repair, the LAN may answer before the other server does. So only the silence since the repair counts.
	canServe := s.sight.Served >= max(s.heard, s.servedSince)+quiet && now-s.sight.Served <= s.longestGap()
	hasTurn := s.sight.First || now >= s.yieldsUntil
	until = s.lastMoment(s.got.TurnEnds, s.coveredUntil())
	return until, canServe && hasTurn && s.canReplace() && now < until
}

// canReplace reports whether this server has a copy of every fault-tolerant VM that runs on the other server. A VM without fault
// tolerance there is sacrificed only if a backup here is waiting to take over.
func (s *Server) canReplace() bool {
	backupWaits := slices.ContainsFunc(s.sight.Copies, func(c Copy) bool { return c.State == Waiting && !s.isHeld(c) })
	return len(s.records.VMs) > 0 && !slices.ContainsFunc(s.records.VMs, func(v VM) bool {
		_, here := s.sight.copyOf(v.Name)
		return v.OnOther && !here && (v.FT || !backupWaits)
	})
}

// isHeld reports whether a copy has the right to use a reservation.
func (s *Server) isHeld(c Copy) bool {
	h := s.holds[c.VM]
	return h != nil && h.Claim.Owner == c.Token && h.Claim.Epoch == c.Epoch
}

// coveredUntil returns the time until which no copy on this host can lack a write that the other server has acknowledged. It is 0
// unless each copy has lost its peer, and either runs alone or waits for an epoch that is reserved.
func (s *Server) coveredUntil() Time {
	until := s.got.Until
	for _, c := range s.sight.Copies {
		switch p := s.got.Covers[c.VM]; {
		case c.State == Alone, c.State == Waiting && s.isHeld(c):
		case c.State == Waiting && p.Epoch == c.Epoch:
			until = min(until, p.Until)
		default:
			return 0
		}
	}
	return until
}

func (s *Server) run(a Action) {
	s.agent = a
	s.do(a)
}

func (s *Server) agentEnded(now Time, a Action, o Outcome) {
	if a != s.agent { // an order has replaced this run
		return
	}
	s.agent = Action{}
	if a.Kind == SwitchOff {
		s.nextProbe, s.nextOrder = now, now+askEvery
		return
	}
	s.nextProbe = now + agentPause
	switch {
	case o.Off && s.heard < now:
		s.offAt, s.isOff = cmp.Or(s.offAt, now), true
	case !o.Failed:
		s.offAt = 0
	}
}

// onConfirmedOff ends this server's promises, and continues without the other server if rule 2 allows that.
func (s *Server) onConfirmedOff(now Time) {
	if !s.notified {
		news := FoundOff
		if s.orderUntil != 0 {
			news = SwitchedOff
		}
		s.do(Action{Kind: Notify, News: news})
	}
	s.notified, s.orderUntil = true, 0
	for _, vm := range sortedKeys(s.holds) {
		s.holds[vm].boundUntil = 0
	}
	if s.offAt < s.coveredUntil() && !s.continuing && now >= s.nextContinue {
		s.continuing, s.nextContinue = true, now+askEvery
		s.do(Action{Kind: Continue})
	}
}

func (s *Server) continued(o Outcome) {
	s.continuing = false
	if !o.Failed {
		s.got, s.offAt, s.isOff = Got{}, 0, false
	}
}
