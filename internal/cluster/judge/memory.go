// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
)

// This file updates a VM's registry.Proof, which is what the cluster has learned by testing the VM.

const (
	// A guest gets twice the time of its last boot for its first answer, but no less than leastBootTime and no more than mostBootTime.
	leastBootTime, mostBootTime = time.Minute, 10 * time.Minute
	// servedEvery is how often the time at which a host has served is stored while nothing changes.
	servedEvery = time.Hour
	// These bound a Proof. The first two limits apply to each segment.
	keptAddresses, keptNeighbours, keptSegments = 4, 2, 32
)

// ProofHost returns the host that stores a VM's proof. That is the primary's host if it is up, and otherwise the first host that is.
func (sv Survey) ProofHost(vm string) string {
	for _, host := range append([]string{sv.snapshot.Claims[vm].Node}, slices.Sorted(maps.Keys(sv.reports))...) {
		if sv.reports[host] != nil {
			return host
		}
	}
	return ""
}

// Remember returns the proof of a running VM with all that the current evidence adds, and whether it has to be stored.
func (sv Survey) Remember(v registry.VM) (registry.Proof, bool) {
	ev := sv.evidenceOf(v, sv.snapshot.Claims[v.Name].Node, sv.snapshot.Proof(v))
	p := ev.proof
	p.Addresses, p.Neighbours, p.Passed, p.Suspects = slices.Clone(p.Addresses), slices.Clone(p.Neighbours), slices.Clone(p.Passed), slices.Clone(p.Suspects)
	p.Accepted, p.Served, p.Barred = slices.Clone(p.Accepted), maps.Collect(maps.All(p.Served)), maps.Collect(maps.All(p.Barred))
	own, r := ev.guestRules(), ev.reach()
	ev.rememberBoot(&p, own)
	ev.rememberAnswers(&p)
	ev.rememberChecks(&p)
	ev.rememberBars(&p, r)
	ev.rememberServer(&p, r)
	ev.rememberSuspects(&p, r)

	list := condition.List(v.Name, append(own, ev.lanRules()...))
	sv.snapshot.Noted.Apply(list, sv.now)
	muteAccepted(list, p)
	if a := condition.Answer(condition.Guest, list, yes("", sv.now)); a.Verdict != client.NotKnown || a.Doubt.Lasting() {
		mayBeDown := a.Doubt.Serious() || a.Doubt == client.DoubtNoAddress && p.Unwell
		p.Unwell = a.Verdict == client.No || mayBeDown && !a.Accepted
	}
	if len(own) == 0 && r.proven { // so that the next doubt is reported again
		p.Accepted = slices.DeleteFunc(p.Accepted, func(d client.Doubt) bool {
			return d != client.DoubtUnrehearsed && (d != client.DoubtTakeover || len(p.Suspects) == 0)
		})
	}
	return p, !p.Equal(sv.snapshot.Proofs[v.Name])
}

// rememberChecks notes which of the VM's checks have ever passed.
func (ev *vmEvidence) rememberChecks(p *registry.Proof) {
	p.Checks = nil
	for _, c := range ev.serviceChecks() {
		if c.digest != "" && (ev.passingHost(c) != nil || slices.Contains(ev.proof.Checks, c.digest)) {
			p.Checks = append(p.Checks, c.digest)
		}
	}
}

// rememberBoot ends the time for a guest's first answer. own are the findings about the guest itself.
func (ev *vmEvidence) rememberBoot(p *registry.Proof, own []condition.Finding) {
	silent := slices.ContainsFunc(own, func(f condition.Finding) bool { return f.Kind != condition.DuplicateAddress })
	if p.Starting && p.Booted.IsZero() {
		p.Booted = ev.now.UTC()
	}
	took := ev.now.Sub(p.Booted).Abs()
	slowFirstBoot := p.BootTime == 0 && ev.vm.Spec.Pins != nil && ev.vm.Spec.Pins.SlowBoot // it makes keys and unpacks containers
	switch {
	case p.Booted.IsZero():
	case !silent:
		p.Starting, p.Booted = false, time.Time{}
		if took < mostBootTime/2 { // a longer time means that somebody had to repair the guest
			p.BootTime = took
		}
	case slowFirstBoot && took < mostBootTime:
	case took >= max(2*p.BootTime, leastBootTime):
		p.Starting = false
	}
}

// rememberAnswers notes the tests that each host has passed, the guest's addresses, and the neighbours that answer.
func (ev *vmEvidence) rememberAnswers(p *registry.Proof) {
	used := ev.segments[:min(len(ev.segments), keptSegments)]
	p.Neighbours = slices.DeleteFunc(p.Neighbours, func(n registry.Neighbour) bool { return !slices.Contains(used, n.Segment) })
	p.Passed = slices.DeleteFunc(p.Passed, func(h registry.HostTest) bool { return len(used) > 0 && !slices.Contains(used, h.Segment) })
	for _, o := range ev.hosts {
		for f := range o.asked.All {
			test := registry.HostTest{Host: o.name, Test: f.Test, Segment: f.Segment()}
			lasting := f.Test.AsksGuest() || f.Test == client.TestNeighbour || f.Test == client.TestGuestMAC
			inUse := len(used) == 0 || slices.Contains(used, test.Segment)
			worthKeeping := lasting && inUse && f.Passes()
			if worthKeeping && !slices.Contains(p.Passed, test) {
				p.Passed = append(p.Passed, test)
			}
		}
	}
	for _, in := range used {
		rememberAddresses(p, in, ev.primary.find(client.TestAddress, in))
		if o := ev.otherHost(nil, func(o *observer) bool { return o.find(client.TestNeighbour, in).Passes() }); o != nil {
			rememberNeighbour(p, registry.Neighbour{Segment: in, Station: o.find(client.TestNeighbour, in).Station})
		}
	}
}

// rememberAddresses follows the guest's addresses in a segment for as long as it keeps one of them. If it loses all of them, an operator has to accept the new ones.
func rememberAddresses(p *registry.Proof, in registry.Segment, f registry.Finding) {
	had, has := p.AddressesIn(in), slices.DeleteFunc(slices.Clone(f.Answering), func(ip netip.Addr) bool { return !usable(ip) })
	has = has[:min(len(has), keptAddresses)]
	lostAll := len(had) > 0 && !slices.ContainsFunc(had, func(ip netip.Addr) bool { return slices.Contains(has, ip) })
	if !f.Proven() || slices.Equal(had, has) || lostAll {
		return
	}
	p.Addresses = slices.DeleteFunc(p.Addresses, func(a registry.GuestAddress) bool { return a.Segment() == in })
	for _, ip := range has {
		p.Addresses = append(p.Addresses, registry.GuestAddress{Card: in.Card, VLAN: in.VLAN, IP: ip})
	}
}

func rememberNeighbour(p *registry.Proof, n registry.Neighbour) {
	if slices.Contains(p.Neighbours, n) {
		return
	}
	count := 0
	p.Neighbours = slices.DeleteFunc(slices.Insert(p.Neighbours, 0, n), func(other registry.Neighbour) bool {
		if other.Segment == n.Segment {
			count++
		}
		return other.Segment == n.Segment && count > keptNeighbours
	})
}

// rememberBars bars the primary's host if the guest is cut off there although the host passes its rehearsals, and lifts the bars that are disproved.
func (ev *vmEvidence) rememberBars(p *registry.Proof, r reach) {
	here := ev.primary.name
	bar, barred := p.Barred[here]
	if barred && r.proven && ev.isDisproved(bar) {
		delete(p.Barred, here)
	}
	goesBackUnheard := r.Verdict != client.No && ev.fallbackHost(r) != ""
	if !barred && (r.shownBy.Test != "" || goesBackUnheard) {
		p.Barred[here] = registry.Bar{HostTest: cmp.Or(r.shownBy, registry.HostTest{Test: client.TestAddress}), Since: ev.now.UTC()}
	}
	maps.DeleteFunc(p.Barred, func(host string, b registry.Bar) bool {
		// If this host's test also fails without the LAN, the guest's firewall stops it, and the barred host was not at fault.
		failsLocally := b.Host == here && ev.primary.find(b.Test, b.Segment).Unsuccessful()
		return host != here && r.proven && failsLocally
	})
}

// isDisproved reports whether a guest that is reached on a barred host also passes the test that barred the host, or no longer has that test.
func (ev *vmEvidence) isDisproved(bar registry.Bar) bool {
	if bar.Test == client.TestGuestMAC || bar.Test == client.TestAddress {
		return true
	}
	passes := func(o *observer) bool { return o.find(bar.Test, bar.Segment).Passes() }
	return ev.otherHost(ev.primary, passes) != nil || ev.primary.find(bar.Test, bar.Segment).Result == ""
}

// rememberServer notes on which host the guest is reached, and when it last was on each host.
func (ev *vmEvidence) rememberServer(p *registry.Proof, r reach) {
	here, now := ev.primary.name, ev.now.UTC()
	serving := r.proven && !ev.missesAnswer()
	if p.Serving && (!serving || p.Server != here) {
		p.Served[p.Server] = now
	}
	upToDate := p.Serving && p.Server == here && now.Sub(p.Served[here]).Abs() < servedEvery
	if serving && !upToDate {
		p.Server, p.Served[here] = here, now
	}
	p.Serving = serving
}

// rememberSuspects notes the hosts on which the guest is not reached, or would not be.
func (ev *vmEvidence) rememberSuspects(p *registry.Proof, r reach) {
	for _, o := range ev.hosts {
		worst := r.Answer
		if o != ev.primary {
			worst = yes("", ev.now)
			for _, in := range ev.segments {
				if a := ev.rules(in.Card).takeover(o, in); condition.Badness(a) > condition.Badness(worst) {
					worst = a
				}
			}
		}
		fails := worst.Verdict == client.No || worst.Doubt.Serious()
		passes := worst.Verdict == client.Yes && (r.proven || o != ev.primary)
		switch suspected := slices.Contains(p.Suspects, o.name); {
		case !suspected && fails:
			p.Suspects = append(p.Suspects, o.name)
		case suspected && passes:
			p.Suspects = slices.DeleteFunc(p.Suspects, func(name string) bool { return name == o.name })
		}
	}
}

// missesAnswer reports whether some host that hears the guest's ARP still waits for an answer that the guest gives its own host.
func (ev *vmEvidence) missesAnswer() bool {
	return ev.otherHost(ev.primary, func(o *observer) bool {
		return slices.ContainsFunc(o.asked.Findings, func(f registry.Finding) bool {
			awaited := f.Test.AsksGuest() && !f.Passes() && !f.Steady
			return awaited && o.find(client.TestAddress, f.Segment()).Passes() && ev.primary.find(f.Test, f.Segment()).Passes()
		})
	}) != nil
}

// Accept mutes a VM's lasting doubts, and returns them as answers. A new address is learned instead.
func Accept(s *registry.Snapshot, i *registry.VMInfo, by string) (condition.Memory, registry.Proof, []client.Answer) {
	noted, p := s.Noted, s.Proof(i.VM)
	var list []client.Answer
	for _, c := range i.Conditions {
		doubt := condition.Of(c.Kind).Doubt
		switch {
		case !doubt.Lasting():
			continue
		case doubt == client.DoubtAddress:
			p.Addresses = nil
		case c.Level() == client.SeverityInfo:
		default:
			noted = noted.With(condition.Mute{VM: i.Name, Mute: client.Mute{Condition: c.ID, Reason: AcceptedReason, By: by}})
		}
		list = append(list, client.Answer{Verdict: client.NotKnown, Doubt: doubt, Accepted: true, Detail: c.Text()})
	}
	return noted, p, list
}
