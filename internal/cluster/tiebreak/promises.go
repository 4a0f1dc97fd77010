// SPDX-License-Identifier: Apache-2.0

package tiebreak

import (
	"maps"
	"slices"

	"tandem/internal/cluster/registry"
)

// Promise is the answer to a request for one.
type Promise struct {
	Term   Term
	Claims map[string]registry.Claim // by VM: the reservations that it covers
}

// Got is what a server has been promised.
type Got struct {
	TurnEnds Time                `json:"turn_ends"`
	Until    Time                `json:"until"`            // the end of the last promise, even if that covers no VM
	Covers   map[string]Promised `json:"covers,omitempty"` // by VM: the last promise that has covered it
}

// Promised says until when the reservation of an epoch stays as it is.
type Promised struct {
	Epoch uint64 `json:"epoch"`
	Until Time   `json:"until"`
}

func (g Got) clone() Got {
	g.Covers = maps.Clone(g.Covers)
	return g
}

// promises is the part of a Server that talks to the other one.
type promises struct {
	granted   Term // see Memory
	yields    Time // until when it is the other server's turn, if that is the first
	otherTurn Time // how long a turn it asks for

	got      Got
	lastTerm Term // that the other server has granted
	asking   bool
	nextAsk  Time
	waived   Time // when this server has last waived a promise

	heard  Time // the other server's last sign of life
	missed Time // when the last request was sent that got no answer at all
}

// hear notes a sign of life. A server that gives one after its device has called it off is not off.
func (s *Server) hear(at Time) {
	if s.heard = max(s.heard, at); s.heard >= s.offAt {
		s.offAt, s.isOff = 0, false
	}
}

// Promise answers the other server's request for a promise.
func (s *Server) Promise(now Time, t Term) (_ Promise, granted bool) {
	if s.hear(now); s.order != 0 {
		return Promise{}, false
	}
	s.granted, s.yields, s.otherTurn = s.granted.atLeast(t), max(s.yields, now+t.Turn), t.Turn
	p := Promise{Term: t, Claims: map[string]registry.Claim{}}
	for _, vm := range sorted(s.holds) {
		if h := s.holds[vm]; !h.ending && !s.isUsed(vm, h.Claim) {
			h.Promised, h.promisedAt, h.bound = true, now, max(h.bound, now+t.Promise)
			p.Claims[vm] = h.Claim
		}
	}
	return p, true
}

// Waive answers the other server's request to be freed from its promise about a VM.
func (s *Server) Waive(now Time, vm string) (granted bool) {
	if s.hear(now); s.order != 0 {
		return false
	}
	delete(s.got.Covers, vm)
	s.waived = now
	return true
}

// endPromise stops promising a VM's reservation, and reports whether it is free.
func (s *Server) endPromise(now Time, vm string) (free bool) {
	h := s.holds[vm]
	if h.ending = true; now >= h.bound {
		return true
	}
	if now >= h.nextWaiver {
		h.nextWaiver = now + askEvery
		s.do(Action{Kind: AskWaiver, VM: vm, At: now})
	}
	return false
}

func (s *Server) waiverAnswered(a Action, o Outcome) {
	if h := s.holds[a.VM]; !o.Failed && h != nil && h.ending && a.At >= h.promisedAt { // or else it is about an earlier hold
		h.bound = 0
		s.read()
	}
}

// renew asks for a promise, while there are reservations and this server could switch the other off.
func (s *Server) renew(now Time) {
	if now >= s.yields {
		s.otherTurn = 0
	}
	due := s.sight.Device.Ready && slices.ContainsFunc(s.records.VMs, func(v VM) bool { return v.Claim.Reserved })
	awaitsProof := s.isSuspicious() && (now < s.got.Until || s.offAt != 0)
	if (due || awaitsProof) && !s.asking && now >= s.nextAsk {
		s.asking, s.nextAsk = true, now+askEvery*3/4 // a call of See may come a little early
		s.do(Action{Kind: AskPromise, Term: s.term(), At: now})
	}
}

func (s *Server) answered(now Time, a Action, o Outcome) {
	if s.asking = false; o.Silent {
		s.missed = a.At
		return
	}
	if s.hear(now); o.Failed || a.At <= s.waived { // an answer that a waiver has overtaken may cover what was waived
		return
	}
	s.lastTerm = o.Promise.Term
	s.got.TurnEnds, s.got.Until = a.At+s.lastTerm.Turn, a.At+s.lastTerm.Promise-drift
	earlier := s.got.Covers
	s.got.Covers = map[string]Promised{}
	for _, vm := range sorted(earlier) {
		if now < earlier[vm].Until {
			s.got.Covers[vm] = earlier[vm]
		}
	}
	for _, vm := range sorted(o.Promise.Claims) {
		s.got.Covers[vm] = Promised{o.Promise.Claims[vm].Epoch, s.got.Until}
	}
}
