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

const (
	// A guest is down if it has not answered within twice the time that its last start took, or within these limits.
	leastBootTime, mostBootTime = time.Minute, 10 * time.Minute
	// servedEvery is how often the time at which a host has served is stored while nothing changes.
	servedEvery = time.Hour
	// These bound a Proof. The first two are for each segment.
	keptAddresses, keptNeighbours, keptSegments = 4, 2, 32
)

// ProofHost returns the host that stores a VM's proof: that of its primary, if its daemon does that.
func (y Survey) ProofHost(vm string) string {
	for _, host := range append([]string{y.snapshot.Claims[vm].Node}, slices.Sorted(maps.Keys(y.reports))...) {
		if r := y.reports[host]; r != nil && r.Proves {
			return host
		}
	}
	return ""
}

// Remember returns the proof of a running VM with all that the current evidence adds, and whether it has to be stored.
func (y Survey) Remember(v client.VM) (registry.Proof, bool) {
	t := y.findingsOf(v, y.snapshot.Claims[v.Name].Node, y.snapshot.Proof(v))
	p := t.proof
	p.Addresses, p.Neighbours, p.Passed, p.Suspects = slices.Clone(p.Addresses), slices.Clone(p.Neighbours), slices.Clone(p.Passed), slices.Clone(p.Suspects)
	p.Accepted, p.Served, p.Barred = slices.Clone(p.Accepted), maps.Collect(maps.All(p.Served)), maps.Collect(maps.All(p.Barred))
	own, r := t.guestRules(), t.reach()
	t.rememberBoot(&p, own)
	t.rememberAnswers(&p)
	t.rememberChecks(&p)
	t.rememberHosts(&p, r)

	list := condition.List(v.Name, append(own, t.lanRules()...))
	y.snapshot.Noted.Apply(list, y.now)
	muteAccepted(list, p)
	if a := condition.Answer(condition.Guest, list, yes("", y.now)); a.Verdict != client.NotKnown || a.Doubt.Lasting() {
		doubtful := a.Doubt.Serious() || a.Doubt == client.DoubtNoAddress && p.Unwell
		p.Unwell = a.Verdict == client.No || doubtful && !a.Accepted
	}
	if len(own) == 0 && r.proven { // so that the next doubt is reported again
		p.Accepted = slices.DeleteFunc(p.Accepted, func(d client.Doubt) bool {
			return d != client.DoubtUnrehearsed && (d != client.DoubtTakeover || len(p.Suspects) == 0)
		})
	}
	return p, !p.Equal(y.snapshot.Proofs[v.Name])
}

// rememberChecks notes which of the VM's checks have ever passed.
func (t *findings) rememberChecks(p *registry.Proof) {
	p.Checks = nil
	for _, c := range t.serviceChecks() {
		if c.digest != "" && (t.passer(c) != nil || slices.Contains(t.proof.Checks, c.digest)) {
			p.Checks = append(p.Checks, c.digest)
		}
	}
}

// rememberBoot ends the time for a guest's first answer. own are the findings about the guest itself.
func (t *findings) rememberBoot(p *registry.Proof, own []condition.Finding) {
	silent := slices.ContainsFunc(own, func(f condition.Finding) bool { return f.Kind != condition.DuplicateAddress })
	if p.Starting && p.Booted.IsZero() {
		p.Booted = t.now.UTC()
	}
	switch took := t.now.Sub(p.Booted).Abs(); {
	case p.Booted.IsZero():
	case !silent:
		if p.Starting, p.Booted = false, (time.Time{}); took < mostBootTime/2 { // or else somebody has had to repair it
			p.BootTime = took
		}
	case p.BootTime == 0 && t.vm.Spec.Pins != nil && t.vm.Spec.Pins.SlowBoot && took < mostBootTime: // a server makes keys and unpacks containers
	case took >= max(2*p.BootTime, leastBootTime):
		p.Starting = false
	}
}

// rememberAnswers notes who has answered whom.
func (t *findings) rememberAnswers(p *registry.Proof) {
	used := t.segments[:min(len(t.segments), keptSegments)]
	p.Neighbours = slices.DeleteFunc(p.Neighbours, func(n registry.Neighbour) bool { return !slices.Contains(used, n.Segment) })
	p.Passed = slices.DeleteFunc(p.Passed, func(h registry.HostTest) bool { return len(used) > 0 && !slices.Contains(used, h.Segment) })
	for _, o := range t.hosts {
		for f := range o.asked.All {
			test := registry.HostTest{Host: o.name, Test: f.Test, Segment: f.Segment()}
			lasting := f.Test.AsksGuest() || f.Test == client.TestNeighbour || f.Test == client.TestGuestMAC
			if lasting && f.Passes() && (len(used) == 0 || slices.Contains(used, test.Segment)) && !slices.Contains(p.Passed, test) {
				p.Passed = append(p.Passed, test)
			}
		}
	}
	for _, in := range used {
		rememberAddresses(p, in, t.primary.find(client.TestAddress, in))
		if o := t.besides(nil, func(o *observer) bool { return o.find(client.TestNeighbour, in).Passes() }); o != nil {
			rememberNeighbour(p, registry.Neighbour{Segment: in, Station: o.find(client.TestNeighbour, in).Station})
		}
	}
}

// rememberAddresses follows the guest's addresses in a segment for as long as it keeps one of them. If it does not, an operator has to accept that.
func rememberAddresses(p *registry.Proof, in registry.Segment, f registry.Finding) {
	had, has := p.AddressesIn(in), slices.DeleteFunc(slices.Clone(f.Answering), func(ip netip.Addr) bool { return !usable(ip) })
	has = has[:min(len(has), keptAddresses)]
	if !f.Proven() || slices.Equal(had, has) || len(had) > 0 && !slices.ContainsFunc(had, func(ip netip.Addr) bool { return slices.Contains(has, ip) }) {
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

// rememberHosts notes where the guest is reached, and where it is not or would not be.
func (t *findings) rememberHosts(p *registry.Proof, r reach) {
	here, now := t.primary.name, t.now.UTC()
	bar, barred := p.Barred[here]
	if barred && r.proven && (bar.Test == client.TestGuestMAC || bar.Test == client.TestAddress ||
		t.besides(t.primary, func(o *observer) bool { return o.find(bar.Test, bar.Segment).Passes() }) != nil || t.primary.find(bar.Test, bar.Segment).Result == "") {
		delete(p.Barred, here)
	}
	if !barred && (r.shownBy.Test != "" || r.Verdict != client.No && t.retreat(r) != "") {
		p.Barred[here] = registry.Bar{HostTest: cmp.Or(r.shownBy, registry.HostTest{Test: client.TestAddress}), Since: now}
	}
	maps.DeleteFunc(p.Barred, func(host string, b registry.Bar) bool { // the test fails without the LAN too, so the guest's firewall stops it
		return host != here && b.Host == here && r.proven && t.primary.find(b.Test, b.Segment).Unsuccessful()
	})
	serving := r.proven && !t.missesAnswer()
	if p.Serving && (!serving || p.Server != here) {
		p.Served[p.Server] = now
	}
	if serving && (!p.Serving || p.Server != here || now.Sub(p.Served[here]).Abs() >= servedEvery) {
		p.Server, p.Served[here] = here, now
	}
	p.Serving = serving
	for _, o := range t.hosts {
		a := r.Answer
		if o != t.primary {
			a = yes("", now)
			for _, in := range t.segments {
				if b := t.takeoverIn(o, in); condition.Badness(b) > condition.Badness(a) {
					a = b
				}
			}
		}
		switch was := slices.Contains(p.Suspects, o.name); {
		case !was && (a.Verdict == client.No || a.Doubt.Serious()):
			p.Suspects = append(p.Suspects, o.name)
		case was && a.Verdict == client.Yes && (r.proven || o != t.primary):
			p.Suspects = slices.DeleteFunc(p.Suspects, func(name string) bool { return name == o.name })
		}
	}
}

// missesAnswer reports whether some host that hears the guest's ARP still waits for an answer that the guest gives at home.
func (t *findings) missesAnswer() bool {
	return t.besides(t.primary, func(o *observer) bool {
		return slices.ContainsFunc(o.asked.Findings, func(f registry.Finding) bool {
			return f.Test.AsksGuest() && !f.Passes() && !f.Steady && o.find(client.TestAddress, f.Segment()).Passes() && t.primary.find(f.Test, f.Segment()).Passes()
		})
	}) != nil
}

// Accept mutes a VM's lasting doubts, and returns them as answers. A new address is learned instead.
func Accept(s *registry.Snapshot, i *client.VMInfo, by string) (condition.Memory, registry.Proof, []client.Answer) {
	noted, p := s.Noted, s.Proof(i.VM)
	oldest, _ := s.OldestRelease()
	var list []client.Answer
	for _, c := range i.Conditions {
		doubt := condition.Of(c.Kind).Doubt
		switch {
		case !doubt.Lasting():
			continue
		case doubt == client.DoubtAddress:
			p.Addresses = nil
		case c.Level() == client.SeverityInfo:
		case oldest < client.Release07: // older daemons know no mutes
			p.Accepted = append(slices.Clone(p.Accepted), doubt)
		default:
			noted = noted.With(condition.Mute{VM: i.Name, Mute: client.Mute{Condition: c.ID, Reason: AcceptedReason, By: by}})
		}
		list = append(list, client.Answer{Verdict: client.NotKnown, Doubt: doubt, Accepted: true, Detail: c.Text()})
	}
	return noted, p, list
}
