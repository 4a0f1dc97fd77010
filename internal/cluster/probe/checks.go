// SPDX-License-Identifier: Apache-2.0

package probe

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
)

// checkKey identifies a checkSeries. A new primary or a change of the check starts a new series.
type checkKey struct{ vm, owner, digest string }

// checkSeries holds the results of one of the operator's checks.
type checkSeries struct {
	steadiness
	boot         boot
	last         Outcome
	passed       time.Time
	interruption interruption
	missed       int // in a row
	asked, used  time.Time
	running      bool
}

// lacksAgent reports whether a command has had no result, because the guest agent has not run it.
func lacksAgent(c vmspec.ServiceCheck, o Outcome) bool {
	return c.Protocol == vmspec.Command && len(o.Answering) == 0 && !o.Refused && !o.Impossible
}

// note records an outcome. Silence of the guest agent forms a streak of its own, because it suggests that the whole guest hangs.
func (s *checkSeries) note(c vmspec.ServiceCheck, o Outcome, now time.Time) {
	failed, agentWasSilent := len(o.Answering) == 0 && !o.Impossible, lacksAgent(c, s.last)
	s.boot.streak.note(failed && !o.Lasting && lacksAgent(c, o) == agentWasSilent, now)
	s.running, s.last = false, o
	switch {
	case o.Impossible:
		s.missed = 0
	case len(o.Answering) > 0:
		s.interruption.pass(s.passed, s.missed > 0 && !agentWasSilent, now)
		s.missed, s.passed, s.boot.proven = 0, now, true
	default:
		s.missed++
	}
}

// finding sums the series up. before says whether the check has passed before this series.
func (s *checkSeries) finding(c vmspec.ServiceCheck, before bool, now time.Time) registry.Finding {
	f := registry.Finding{Test: client.TestCheck, Check: c.Name, Result: client.Pending, At: s.passed.UTC()}
	switch {
	case s.last.Impossible, s.missed >= c.Failures && lacksAgent(c, s.last):
		f.Result, f.Detail = client.Impossible, s.last.Detail
	case s.missed >= c.Failures:
		f.Result, f.Detail, f.Refused = client.Ignored, s.last.Detail, s.last.Refused
		if before || !s.passed.IsZero() {
			f.Result, f.Earlier = client.Failed, s.passed.IsZero()
		}
	case s.boot.proven:
		f.Result = client.Passed
	default:
		f.Earlier = !s.passed.IsZero()
	}
	f.Steady = s.lasted(f.Result, now) >= askSteady
	return f
}

// askChecks makes the operator's checks. Only the primary's host can run commands through the guest agent.
func (w *watch) askChecks() {
	for _, c := range w.vm.Spec.Checks() {
		if c.Protocol == vmspec.Command && !w.here.Primary {
			if !c.Warns {
				w.service[w.vm.Name] = append(w.service[w.vm.Name], ServiceTest{Check: true})
			}
			continue
		}
		secret := w.proof.Secrets[c.Secret]
		key := checkKey{w.vm.Name, w.own.Owner, c.Digest() + secret.ID}
		s := cmp.Or(w.checks[key], &checkSeries{})
		w.checks[key], s.used = s, w.now
		s.boot.follow(w.primaryCopy)

		q := w.serviceQuestion(w.serviceAddress)
		q.Test, q.Check, q.Secret, q.checks = client.TestCheck, c, secret.Value, s
		pause := c.Period
		switch { // check more often while the status or a reboot waits for the result
		case s.passed.IsZero() && w.proof.Starting:
			pause = min(pause, AskTime)
		case !s.passed.IsZero() && !s.boot.proven:
			pause = min(pause, askEvery)
		case s.missed >= c.Failures && !c.Warns && w.vm.Spec.OnCheckFailure == vmspec.Reboot: // a reset needs a fresh result
			pause = min(pause, askEvery)
		}
		if !s.running && w.now.Sub(s.asked) >= pause {
			q.MayBeOtherVM = !w.isOnlyUser(q.Stations[0].IP)
			s.running, s.asked = true, w.now
			w.due = append(w.due, q)
		}
		before := slices.Contains(w.proof.Checks, key.digest)
		f := s.finding(c, before, w.now)
		if !c.Warns {
			missed := s.missed > 0
			alwaysIgnored := !s.last.Refused && !before && s.passed.IsZero()
			inconclusive := s.last.Impossible || missed && (lacksAgent(c, s.last) || alwaysIgnored)
			w.addServiceTest(f, ServiceTest{Inside: c.Protocol == vmspec.Command, Usable: !inconclusive, Fails: missed, Passed: s.passed, MaxAge: c.Period + c.Timeout}, s.interruption, s.boot)
		}
		f.Setting, f.Card, f.VLAN = key.digest, q.Segment.Card, q.Segment.VLAN
		w.markOverdue(&s.boot.streak, c.Name, c.Failures, &f)
		w.own.Add(f)
	}
}

// isOnlyUser reports whether this guest, and no other on the same network, was last seen to use an address.
func (w *watch) isOnlyUser(ip netip.Addr) bool {
	uses := func(v registry.VM) bool { return observe.GuestOf(w.records, v.Name, w.self) == ip.String() }
	sharesNetwork := func(c nic.Card) bool {
		return slices.ContainsFunc(w.cards, func(own nic.Card) bool { return own.Segment() == c.Segment() })
	}
	alsoUses := func(v registry.VM) bool {
		runsBeside := v.Name != w.vm.Name && v.Power
		return runsBeside && uses(v) && slices.ContainsFunc(v.Cards(), sharesNetwork)
	}
	return uses(w.vm) && !slices.ContainsFunc(w.records.VMs, alsoUses)
}
