// SPDX-License-Identifier: Apache-2.0

package process

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"tandem/internal/base/async"
	"tandem/internal/host/control"
	"tandem/internal/host/site"
	"tandem/internal/host/tap"
	"tandem/internal/machine"
)

// A copy of a cluster's VM keeps trying what it would need as the primary, in its own process and sandbox. That
// catches faults which its daemon can't see, such as a lack of descriptors or rights.

const (
	rehearseEvery = 5 * time.Second
	rehearseAgain = time.Second // after a failure, or while there is nothing to try
)

// attempt is one test that is repeated.
type attempt struct {
	mu     sync.Mutex
	since  time.Time // when it last passed, or was first tried; zero while there is nothing to try
	passed bool
	err    error
	took   []time.Duration // the last three passes
}

// repeat tries until ctx ends. Nobody waits for it, because a write to a drive that hangs may never return.
func (a *attempt) repeat(ctx context.Context, applies func() bool, try func() error) {
	for pause := time.Duration(0); ; {
		if !async.Sleep(ctx, pause) {
			return
		}
		if pause = rehearseAgain / 4; !a.begin(applies()) {
			continue
		}
		began := time.Now()
		err := try()
		a.mu.Lock()
		if a.err, pause = err, rehearseAgain; err == nil {
			a.since, a.passed, pause = time.Now(), true, rehearseEvery
			a.took = append(a.took[max(len(a.took)-2, 0):], time.Since(began))
		}
		a.mu.Unlock()
	}
}

func (a *attempt) begin(applies bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case !applies:
		a.since, a.passed, a.err = time.Time{}, false, nil
	case a.since.IsZero():
		a.since = time.Now()
	}
	return applies
}

func (a *attempt) report() *control.Attempt {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.since.IsZero() {
		return nil
	}
	r := &control.Attempt{Passed: a.passed, Age: time.Since(a.since).Seconds()}
	if len(a.took) == 3 {
		r.Took = slices.Sorted(slices.Values(a.took))[1].Seconds()
	}
	if a.err != nil {
		r.Error = a.err.Error()
	}
	return r
}

// rehearse tests the disk and the arbiter until ctx ends, and has the status show all rehearsals.
func (c *running) rehearse(ctx context.Context) {
	var disk, arbiter attempt
	go disk.repeat(ctx, c.site.HasReplicated, c.site.RehearseMark)
	// The arbiter of the variables does it, so that no claim waits for a rehearsal.
	if a, can := c.store.(interface{ Rehearse() error }); can {
		arbiter.begin(true)
		go arbiter.repeat(ctx, func() bool { return true }, a.Rehearse)
	}
	c.control.OnArrivals(c.arrivals)
	c.control.OnRoute(c.site)
	c.control.OnRehearsal(func(addresses []control.CardAddress) *control.Rehearsal {
		r := &control.Rehearsal{Disk: disk.report(), Arbiter: arbiter.report(), RoutedMTU: c.site.RoutedMTU()}
		for _, t := range c.site.TestedTaps() {
			for _, a := range addresses {
				if a.Slot == t.Slot {
					t.RehearseVLAN(a.VLAN)
				}
			}
			echoes, deleted := t.Echoes()
			for _, e := range echoes {
				r.Taps = append(r.Taps, tapTests(t.Name, e, deleted))
			}
		}
		return r
	})
}

// sizeTestFrames gives the test frames and the routed card the MTU of the machine, which a backup learns only from its clone.
func (c *running) sizeTestFrames(m *machine.Machine) {
	var mtus []uint16
	for _, d := range m.Config().Devices {
		mtus = append(mtus, d.MTU)
	}
	c.site.SizeRoutedCard(mtus)
	for _, t := range c.site.TestedTaps() {
		if t.Slot < len(mtus) {
			t.SetEchoSize(cmp.Or(int(mtus[t.Slot]), site.EthernetMTU))
		}
	}
}

// arrivals says by which ways packets reach the routed card.
func (c *running) arrivals() (list []control.Arrival) {
	age := func(d time.Duration) *float64 {
		if d == 0 {
			return nil
		}
		return new(d.Seconds())
	}
	for _, a := range c.site.Arrivals() {
		confirmed := map[netip.Addr]float64{}
		for ip, ago := range a.Confirmed {
			confirmed[ip] = ago.Seconds()
		}
		list = append(list, control.Arrival{Address: a.Address, Direct: age(a.Direct), Forwarded: age(a.Forwarded), Confirmed: confirmed, Asked: a.Asked,
			SilentRouter: a.SilentRouter})
	}
	return list
}

func tapTests(name string, e tap.Echoes, deleted bool) control.TapTests {
	r := control.TapTests{Name: name, VLAN: e.VLAN, MTU: e.Size, Deleted: deleted, Passed: !e.Answered.IsZero(), Silent: e.Silent.Seconds(), OnlySmall: e.OnlySmall, Responders: map[string]float64{}}
	if r.Passed {
		r.Age = time.Since(e.Answered).Seconds()
	}
	for _, who := range e.Responders {
		r.Responders[who.Host] = time.Since(who.Heard).Seconds()
	}
	return r
}
