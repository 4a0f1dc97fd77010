// SPDX-License-Identifier: Apache-2.0

package probe

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/observe"
	"tandem/internal/cluster/node/specs"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/site"
)

// overdueTime is how long a check must fail before the guest may be rebooted for it. A guest that is shutting down needs that long.
const overdueTime = time.Minute

// checkKey identifies a checkSeries. It ends with the VM's primary, and with a change of the check.
type checkKey struct{ vm, owner, digest string }

// checkSeries is one of the operator's checks, made again and again.
type checkSeries struct {
	steadiness
	boot        boot
	last        Outcome
	passed      time.Time
	missed      int // in a row
	asked, used time.Time
	running     bool
}

func (s *checkSeries) note(o Outcome, now time.Time) {
	s.running, s.last = false, o
	switch {
	case o.Impossible:
		s.missed = 0
	case len(o.Answering) > 0:
		s.missed, s.passed, s.boot.proven = 0, now, true
	default:
		s.missed++
	}
}

// finding sums the series up. before says whether the check has passed before this series.
func (s *checkSeries) finding(c vmspec.ServiceCheck, before bool, now time.Time) registry.Finding {
	f := registry.Finding{Test: client.TestCheck, Check: c.Name, Setting: c.Digest(), Result: client.Pending, At: s.passed.UTC()}
	switch {
	case s.last.Impossible:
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
	lasted := s.lasted(f.Result, now)
	f.Steady = lasted >= askSteady
	f.Overdue = f.Result == client.Failed && lasted >= overdueTime
	return f
}

// askChecks makes the operator's checks. Only the guest's own host has its agent.
func (w *watch) askChecks() {
	for _, c := range vmspec.ServiceChecks(w.vm.Spec) {
		if c.Protocol == vmspec.Command && !w.here.Primary {
			continue
		}
		key := checkKey{w.vm.Name, w.own.Owner, c.Digest()}
		s := cmp.Or(w.checks[key], &checkSeries{})
		w.checks[key], s.used = s, w.now
		s.boot.follow(w.primaryCopy)

		q := w.serviceQuestion(w.given)
		q.Test, q.Check, q.checks = client.TestCheck, c, s
		pause := c.Period
		switch { // the status may be waiting for it
		case s.passed.IsZero() && w.proof.Starting:
			pause = min(pause, AskTime)
		case !s.passed.IsZero() && !s.boot.proven:
			pause = min(pause, askEvery)
		}
		if !s.running && w.now.Sub(s.asked) >= pause {
			q.Doubtful = !w.isOnlyUser(q.Stations[0].IP)
			s.running, s.asked = true, w.now
			w.due = append(w.due, q)
		}
		f := s.finding(c, slices.Contains(w.proof.Checks, key.digest), w.now)
		f.Card, f.VLAN = q.Segment.Card, q.Segment.VLAN
		w.own.Add(f)
	}
}

// isOnlyUser reports whether this guest, and no other on the same network, was last seen to use an address.
func (w *watch) isOnlyUser(ip netip.Addr) bool {
	uses := func(v client.VM) bool { return observe.GuestOf(w.records, v.Name, w.self) == ip.String() }
	rival := func(v client.VM) bool {
		return v.Name != w.vm.Name && v.Power && uses(v) && slices.ContainsFunc(specs.CardsOf(v), func(c site.Card) bool {
			return slices.ContainsFunc(w.cards, func(own site.Card) bool { return own.Segment() == c.Segment() })
		})
	}
	return uses(w.vm) && !slices.ContainsFunc(w.records.VMs, rival)
}
