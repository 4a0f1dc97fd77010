// SPDX-License-Identifier: Apache-2.0

package tiebreak

import (
	"maps"
	"slices"

	"tandem/internal/cluster/registry"
)

// Promise is a server's answer that it will neither use nor release some reservations during a Term.
type Promise struct {
	Term   Term
	Claims map[string]registry.Claim // by VM: the reservations that it covers
}

// Got is what a server has been promised by the other server.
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

// promises is the part of a Server that exchanges promises with the other server.
type promises struct {
	granted     Term // see Memory
	yieldsUntil Time // the end of the last turn that this server has granted; it matters only if the other server is the first
	otherTurn   Time // the length of the turn that the other server asks for

	got     Got
	asking  bool // a request for a promise is under way
	nextAsk Time
	waived  Time // when this server has last waived a promise

	heard  Time // the other server's last sign of life
	missed Time // when the last request was sent that got no answer at all
}

// hear notes a sign of life from the other server. One that comes after the device has reported that server as off cancels the
// report.
func (s *Server) hear(at Time) {
	s.heard = max(s.heard, at)
	if s.heard >= s.offAt {
		s.offAt, s.isOff = 0, false
	}
}

// Promise answers the other server's request for a promise.
func (s *Server) Promise(now Time, t Term) (_ Promise, granted bool) {
	s.hear(now)
	if s.orderUntil != 0 {
		return Promise{}, false
	}
	s.granted, s.yieldsUntil, s.otherTurn = s.granted.atLeast(t), max(s.yieldsUntil, now+t.Turn), t.Turn
	p := Promise{Term: t, Claims: map[string]registry.Claim{}}
	for _, vm := range sortedKeys(s.holds) {
		if h := s.holds[vm]; !h.ending && !s.isUsed(vm, h.Claim) {
			h.Promised, h.promisedAt, h.boundUntil = true, now, max(h.boundUntil, now+t.Promise)
			p.Claims[vm] = h.Claim
		}
	}
	return p, true
}

// Waive answers the other server's request to be freed from its promise about a VM.
func (s *Server) Waive(now Time, vm string) (granted bool) {
	s.hear(now)
	if s.orderUntil != 0 {
		return false
	}
	delete(s.got.Covers, vm)
	s.waived = now
	return true
}

// endPromise stops promising a VM's reservation, and reports whether all promises about it have ended. Until then it asks for a
// waiver.
func (s *Server) endPromise(now Time, vm string) (free bool) {
	h := s.holds[vm]
	h.ending = true
	if now >= h.boundUntil {
		return true
	}
	if now >= h.nextWaiver {
		h.nextWaiver = now + askEvery
		s.do(Action{Kind: AskWaiver, VM: vm, At: now})
	}
	return false
}

func (s *Server) waiverAnswered(a Action, o Outcome) {
	h := s.holds[a.VM]
	isAwaited := h != nil && h.ending && a.At >= h.promisedAt // otherwise the answer is about an earlier hold
	if isAwaited && !o.Failed {
		h.boundUntil = 0
		s.read()
	}
}

// askForPromise asks for a promise, while there are reservations and this server could switch the other off.
func (s *Server) askForPromise(now Time) {
	if now >= s.yieldsUntil {
		s.otherTurn = 0
	}
	due := s.sight.Device.Ready && slices.ContainsFunc(s.records.VMs, func(v VM) bool { return v.Claim.Reserved })
	awaitsProof := s.suspectsOther() && (now < s.got.Until || s.offAt != 0)
	if (due || awaitsProof) && !s.asking && now >= s.nextAsk {
		s.asking, s.nextAsk = true, now+askEvery*3/4 // a call of See may come a little early
		s.do(Action{Kind: AskPromise, Term: s.term(), At: now})
	}
}

func (s *Server) promiseAnswered(now Time, a Action, o Outcome) {
	s.asking = false
	if o.Silent {
		s.missed = a.At
		return
	}
	s.hear(now)
	if o.Failed || a.At <= s.waived { // an answer that a waiver has overtaken may cover what was waived
		return
	}
	s.got.TurnEnds, s.got.Until = a.At+o.Promise.Term.Turn, a.At+o.Promise.Term.Promise-drift
	earlier := s.got.Covers
	s.got.Covers = map[string]Promised{}
	for _, vm := range sortedKeys(earlier) {
		if now < earlier[vm].Until {
			s.got.Covers[vm] = earlier[vm]
		}
	}
	for _, vm := range sortedKeys(o.Promise.Claims) {
		s.got.Covers[vm] = Promised{o.Promise.Claims[vm].Epoch, s.got.Until}
	}
}
