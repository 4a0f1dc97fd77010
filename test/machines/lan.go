// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/probe"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/control"
	"tandem/internal/host/nic"
)

// PlainLAN is the part of a World that has the clients' network. It is apart from the cluster's network, so no cut affects it, and its
// only fault is Machine.OffLAN. Each kind of card gives only the signs that it really gives.
type PlainLAN struct {
	echoed map[echo]time.Time
}

// echo is the answer of a machine to the test frames of a copy.
type echo struct {
	to   *Replica
	from string
}

// echoEvery is the rhythm of package tap.
const echoEvery = 2 * time.Second

// Carries implements World.
func (*PlainLAN) Carries(from, to *Machine) bool { return !from.OffLAN && !to.OffLAN }

// HearsLAN has an answer once a second.
func (*PlainLAN) HearsLAN(m *Machine) bool { return !m.OffLAN && time.Now().Nanosecond() < 250e6 }

// SendTestFrames is to be called at each tick.
func (l *PlainLAN) SendTestFrames(c *Cluster) {
	if l.echoed == nil {
		l.echoed = map[echo]time.Time{}
	}
	for _, r := range c.Replicas() {
		for _, m := range c.Machines {
			e := echo{r, m.Name}
			if m != r.Machine && !m.Witness && m.Runs() && l.Carries(r.Machine, m) && time.Since(l.echoed[e]) >= echoEvery {
				l.echoed[e] = time.Now()
			}
		}
	}
}

// Describe implements World.
func (l *PlainLAN) Describe(r *Replica, s *control.Status) {
	card := vmspec.Parse(r.Spec).FirstCard()
	for _, ip := range card.Network().Addresses() {
		if r.Primary && !r.Machine.OffLAN && card.Kind() != nic.KindPrivate {
			s.Arrivals = append(s.Arrivals, control.Arrival{Address: ip, Direct: new(0.0), Asked: true})
		}
	}
	cfg, isTap := card.Tap()
	if !isTap {
		return
	}
	tests, silent := control.TapTests{Name: cfg.Name, MTU: 1500, Responders: map[string]float64{}}, time.Since(r.started)
	for _, m := range r.Machine.cluster.Machines {
		if at, ever := l.echoed[echo{r, m.Name}]; ever {
			tests.Passed, tests.Responders[m.Name], silent = true, time.Since(at).Seconds(), min(silent, time.Since(at)-echoEvery)
		}
	}
	tests.Silent = max(0, silent.Seconds())
	s.Rehearsal.Taps = []control.TapTests{tests}
}

// Ask implements World. Only a routed guest answers, because only its address is known.
func (l *PlainLAN) Ask(m *Machine, q probe.Question) (o probe.Outcome) {
	card, routed := q.Card.Route()
	answers := func(r *Replica) bool {
		carried := l.Carries(r.Machine, m)
		if card.Private {
			carried = m.Tunnels(r.Machine)
		}
		return r.VM == q.VM && r.Serves() && (r.Machine == m || carried)
	}
	if routed && q.Test == client.TestAddress && slices.ContainsFunc(m.cluster.Replicas(), answers) {
		o.Answering = q.Stations
	}
	return o
}
