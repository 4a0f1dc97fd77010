// SPDX-License-Identifier: Apache-2.0

package tiebreak

import (
	"cmp"
	"slices"
)

const (
	// agentPause is the time between two runs of the agent, unless the first was an order.
	agentPause = Second / 2
	// proofLife is how long a server that was off is taken to stay so.
	proofLife = 60 * Second
)

// fencing is the part of a Server that switches the other one off, and continues without it.
type fencing struct {
	order       Time // until when an order is under way; 0 if none is
	servedSince Time // the first answer from the LAN after the last gap

	agent                Action // that runs; its At is 0 if none does
	nextProbe, nextOrder Time

	offAt Time // since when the device has said that the other server is off
	isOff bool // it has said so to this daemon
	told  bool // the operator knows that

	continuing   bool
	nextContinue Time
}

// isSuspicious reports whether the other server may be off, or is about to be.
func (s *Server) isSuspicious() bool { return s.missed > s.heard || s.order != 0 }

// isSilent reports whether the other server has given no sign of life for some time, although it was asked on all networks.
func (s *Server) isSilent(d Time) bool {
	return s.missed > s.heard+askEvery && s.sight.Looked >= s.heard+d
}

func (s *Server) fence(now Time) {
	if s.offAt != 0 && now > s.offAt+proofLife {
		s.offAt, s.isOff = 0, false
	}
	s.told = s.told && s.offAt != 0
	switch until, may := s.mayOrder(now); {
	case s.isOff:
		if s.isSilent(silence) {
			s.outlive(now)
		}
	case s.order != 0 && now >= s.order && s.offAt == 0:
		s.order = 0
		s.do(Action{Kind: Tell, News: Unconfirmed})
	case may && now >= s.nextOrder && (s.agent.At == 0 || s.agent.Kind == Probe):
		if s.order == 0 {
			s.do(Action{Kind: Tell, News: Ordered})
		}
		s.order = max(s.order, s.coveredUntil())
		s.run(Action{Kind: SwitchOff, At: now, Until: until})
	case s.isSuspicious() && s.agent.At == 0 && now >= s.nextProbe:
		if until := max(s.got.Until, s.order); now < until || s.offAt != 0 {
			s.run(Action{Kind: Probe, At: now, Until: max(until, s.offAt+proofLife)})
		}
	}
}

// mayOrder is rules 3 and 5. It returns when the agent must be ended.
func (s *Server) mayOrder(now Time) (until Time, _ bool) {
	quiet := s.quietTime()
	if !s.sight.Device.Ready || !s.isSilent(quiet) {
		return 0, false
	}
	// After a repair, the LAN may answer before the other server does. So only the silence since then counts.
	canServe := s.sight.Served >= max(s.heard, s.servedSince)+quiet && now-s.sight.Served <= s.longestGap()
	hasTurn := s.sight.First || now >= s.yields
	until = s.lastMoment(s.got.TurnEnds, s.coveredUntil())
	return until, canServe && hasTurn && s.canReplace() && now < until
}

// canReplace reports whether this server has a copy of every VM with fault tolerance that runs on the other. A VM without it is
// given up only for a backup that waits.
func (s *Server) canReplace() bool {
	backupWaits := slices.ContainsFunc(s.sight.Copies, func(c Copy) bool { return c.State == Waiting && !s.isHeld(c) })
	return len(s.records.VMs) > 0 && !slices.ContainsFunc(s.records.VMs, func(v VM) bool {
		_, here := s.sight.copyOf(v.Name)
		return v.There && !here && (v.FT || !backupWaits)
	})
}

func (s *Server) isHeld(c Copy) bool {
	h := s.holds[c.VM]
	return h != nil && h.Claim.Owner == c.Token && h.Claim.Epoch == c.Epoch
}

// coveredUntil returns until when no copy on this host can lack a write that the other server has acknowledged.
// It is 0 unless each has lost its peer, and runs alone or waits for a reservation.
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
	if a != s.agent { // an order has replaced it
		return
	}
	s.agent = Action{}
	if a.Kind == SwitchOff {
		s.nextProbe, s.nextOrder = now, now+askEvery
		return
	}
	switch s.nextProbe = now + agentPause; {
	case o.Off && s.heard < now:
		s.offAt, s.isOff = cmp.Or(s.offAt, now), true
	case !o.Failed:
		s.offAt = 0
	}
}

// outlive is what follows once the other server is confirmed to be off.
func (s *Server) outlive(now Time) {
	if !s.told {
		news := FoundOff
		if s.order != 0 {
			news = SwitchedOff
		}
		s.do(Action{Kind: Tell, News: news})
	}
	s.told, s.order = true, 0
	for _, vm := range sorted(s.holds) {
		s.holds[vm].bound = 0
	}
	if s.offAt < s.coveredUntil() && !s.continuing && now >= s.nextContinue {
		s.continuing, s.nextContinue = true, now+askEvery
		s.do(Action{Kind: Continue})
	}
}

func (s *Server) continued(o Outcome) {
	if s.continuing = false; !o.Failed {
		s.got, s.offAt, s.isOff = Got{}, 0, false
	}
}
