// SPDX-License-Identifier: Apache-2.0

package probe

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/vswitch"
	"tandem/internal/host/control"
	"tandem/internal/host/nic"
)

const (
	// staleTime is how old the last success of a rehearsal may be: two rounds, and a slow one.
	staleTime = 15 * time.Second
	// failTime is the same limit for a rehearsal that fails with an error: one round, and some quick retries.
	failTime = 8 * time.Second
	// rehearsalSteady outlasts the lease of a host that has died, whose silence would otherwise look like a fault of this one.
	rehearsalSteady = 4 * time.Second
	// formerTime is how long the failed rehearsal of a copy that has ended keeps further backups off its host.
	formerTime = 10 * time.Minute
	// HeardTime is how recently a machine must have given a sign of life to count as running.
	HeardTime = 5 * time.Second
)

// copyState is what the daemon remembers of a copy's rehearsals.
type copyState struct {
	token    string
	results  map[registry.HostTest]steadiness
	findings []registry.Finding
	seen     time.Time
}

// rehearsals returns the findings of this host's copies, and of the copies that have recently ended after a failed rehearsal.
func (p *Prober) rehearsals(copies []Copy) map[string]registry.Evidence {
	for _, live := range copies {
		c := p.copies[live.VM]
		if c == nil || c.token != live.Token {
			c = &copyState{token: live.Token, results: map[registry.HostTest]steadiness{}}
			p.copies[live.VM] = c
		}
		v, _ := p.records.VM(live.VM)
		c.seen, c.findings = p.now, findingsOf(live, v.Spec.Cards, p.lanTimeout, p.now)
		for i := range c.findings {
			f := &c.findings[i]
			key := registry.HostTest{Test: f.Test, Segment: f.Segment()}
			s := c.results[key]
			f.Steady = s.lasted(f.Result, p.now) >= rehearsalSteady
			c.results[key] = s
		}
	}
	all := map[string]registry.Evidence{}
	for vm, c := range p.copies {
		e := registry.Evidence{Token: c.token, Former: !c.seen.Equal(p.now)}
		if e.Former && (p.now.Sub(c.seen) > formerTime || !slices.ContainsFunc(c.findings, registry.Finding.Unsuccessful)) {
			delete(p.copies, vm)
			continue
		}
		for _, f := range c.findings {
			e.Add(f)
		}
		all[vm] = e
	}
	return all
}

// findingsOf reads a copy's status, which is hostile input. lanTimeout is how long test frames may be lost.
func findingsOf(p Copy, cards []nic.Card, lanTimeout time.Duration, now time.Time) (list []registry.Finding) {
	r := p.Status.Rehearsal
	switch {
	case r == nil:
		return []registry.Finding{{Test: client.TestArbiter, Result: client.Pending}}
	case now.Sub(p.Heard) > staleTime:
		return []registry.Finding{{Test: client.TestArbiter, Result: client.Failed, At: p.Heard.UTC(),
			Detail: "the copy does not answer at its control socket: check that nothing deletes files in the runtime directory"}}
	}
	for card, c := range cards {
		cfg, _ := c.Tap()
		for _, t := range r.Taps {
			if t.Name == cfg.Name && t.VLAN <= vswitch.MaxVLAN && len(list) < maxAddresses {
				f := framesFinding(t, lanTimeout, p.Heard)
				f.Card, f.VLAN = card, t.VLAN
				list = append(list, f)
			}
		}
	}
	if r.Disk != nil {
		list = append(list, attemptFinding(client.TestDisk, *r.Disk, p.Heard))
	}
	if r.Arbiter != nil {
		list = append(list, attemptFinding(client.TestArbiter, *r.Arbiter, p.Heard))
	}
	return list
}

// tapTestsOf returns the results of a copy's test frames on a card, with one of the guest's tags.
func tapTestsOf(c Copy, card nic.Card, vlan uint16) (control.TapTests, bool) {
	if c.Status != nil && c.Status.Rehearsal != nil {
		cfg, _ := card.Tap()
		for _, t := range c.Status.Rehearsal.Taps {
			if t.Name == cfg.Name && t.VLAN == vlan {
				return t, true
			}
		}
	}
	return control.TapTests{}, false
}

func seconds(s float64) time.Duration {
	return time.Duration(min(max(s, 0), 1e9) * float64(time.Second))
}

func attemptFinding(test client.Test, a control.Attempt, heard time.Time) registry.Finding {
	f, age := registry.Finding{Test: test, Result: client.Pending, Took: seconds(a.Took)}, seconds(a.Age)
	if a.Passed {
		f.Result, f.At = client.Passed, heard.Add(-age).UTC()
	}
	switch {
	case a.Error != "" && age > failTime:
		f.Result, f.Detail = client.Failed, OneLine(a.Error)
	case age > staleTime:
		f.Result, f.Detail = client.Failed, fmt.Sprintf("it has not finished within %v", staleTime)
	}
	return f
}

func framesFinding(t control.TapTests, timeout time.Duration, heard time.Time) registry.Finding {
	f := registry.Finding{Test: client.TestFrames, Result: client.Pending}
	if t.Passed {
		f.Result, f.At = client.Passed, heard.Add(-seconds(t.Age)).UTC()
	}
	switch {
	case t.Deleted:
		f.Result, f.Detail = client.Failed, "the tap device "+t.Name+" was deleted"
		return f
	case seconds(t.Silent) < timeout:
		return f
	case t.Passed:
		f.Result = client.Failed
	default:
		f.Result = client.Ignored
	}
	if t.VLAN != 0 {
		t.Name += fmt.Sprintf(" in VLAN %d", t.VLAN)
	}
	f.Responders, f.OnlySmall = respondersOf(t), t.OnlySmall
	f.Detail = "test frames through " + t.Name + " do not come back: check that host's firewall, and the cable, VLANs and MAC filters of its switch port"
	if t.OnlySmall {
		f.Detail = fmt.Sprintf("frames of %d bytes through %s are lost, but small ones pass: check the MTU of that host's interfaces and switch port", t.MTU, t.Name)
	}
	return f
}

// maxResponders bounds the names that are taken from a copy.
const maxResponders = 4

func respondersOf(t control.TapTests) []string {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(t.Responders)), func(name string) bool { return len(name) > 63 })
	return names[:min(len(names), maxResponders)]
}

// HeardBy lists the machines that have just answered a test frame of some copy.
func HeardBy(copies []Copy, now time.Time) (names []string) {
	for _, p := range copies {
		if p.Status.Rehearsal == nil || now.Sub(p.Heard) > HeardTime {
			continue
		}
		for _, t := range p.Status.Rehearsal.Taps {
			for _, name := range respondersOf(t) {
				if seconds(t.Responders[name]) < HeardTime && !slices.Contains(names, name) {
					names = append(names, name)
				}
			}
		}
	}
	return names
}
