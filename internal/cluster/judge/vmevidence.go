// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
)

// vmEvidence is what all hosts have observed of one VM. It leaves out the results that are about earlier copies or an earlier primary.
//
// A test that fails has two ends. It counts against a host only if the other end is known to work.
type vmEvidence struct {
	Survey
	vm             registry.VM
	proof          registry.Proof
	cards          []nic.Card
	serviceAddress netip.Addr         // the --service-address, if the VM has one
	segments       []registry.Segment // the segments that the guest uses
	hosts          []*observer        // the hosts that report, sorted by name
	primary        *observer
}

// observer is a host and its evidence of the VM.
type observer struct {
	name      string
	rehearses bool              // the host has a running copy
	rehearsed registry.Evidence // the rehearsals of that copy
	former    registry.Evidence // the rehearsals of a copy that has ended after a failed rehearsal
	asked     registry.Evidence // the tests of the guest and its neighbours under the current primary
}

func (o *observer) find(test client.Test, in registry.Segment) registry.Finding {
	if test.IsRehearsal() {
		return o.rehearsed.Find(test, in)
	}
	return o.asked.Find(test, in)
}

func (sv Survey) evidenceOf(v registry.VM, primary string, proof registry.Proof) *vmEvidence {
	ev := &vmEvidence{Survey: sv, vm: v, proof: proof, cards: v.Spec.Cards, serviceAddress: v.Spec.ServiceAddress}
	for _, host := range slices.Sorted(maps.Keys(sv.reports)) {
		ev.hosts = append(ev.hosts, sv.observerOf(v.Name, host))
	}
	ev.primary = ev.host(primary)
	ev.segments = ev.usedSegments()
	return ev
}

func (sv Survey) observerOf(vm, host string) *observer {
	e, reported := sv.reports[host].Evidence[vm]
	if sv.snapshot == nil { // the evidence is this host's own
		return &observer{name: host, rehearses: true, rehearsed: e, asked: e}
	}
	c := sv.snapshot.Copies[vm][host]
	o := &observer{name: host, rehearses: c.Alive}
	switch {
	case o.rehearses && e.Token == c.Token && !e.Former:
		o.rehearsed = e
	case o.rehearses:
		o.rehearsed.Add(registry.Finding{Test: client.TestArbiter, Result: client.Pending})
	case e.Former:
		o.former = e
	}
	if reported && e.Owner == sv.snapshot.Claims[vm].Owner {
		o.asked = e
	}
	return o
}

// host returns the evidence of a host, which is empty if it reports none.
func (ev *vmEvidence) host(name string) *observer {
	if at := slices.IndexFunc(ev.hosts, func(o *observer) bool { return o.name == name }); at >= 0 {
		return ev.hosts[at]
	}
	return &observer{name: name}
}

// otherHost returns the first host other than o that meets a condition, or nil. If o is nil, it considers all hosts.
func (ev *vmEvidence) otherHost(o *observer, meets func(*observer) bool) *observer {
	for _, other := range ev.hosts {
		if other != o && meets(other) {
			return other
		}
	}
	return nil
}

// provenOnOtherHost reports whether a host other than o has been passing a test.
func (ev *vmEvidence) provenOnOtherHost(o *observer, test client.Test, in registry.Segment) bool {
	return ev.otherHost(o, func(other *observer) bool { return other.find(test, in).Proven() }) != nil
}

// usedSegments lists the segments in which the guest has an address that clients could use. For a card without such an
// address, it lists the VLANs in which the guest has sent anything, or else the card's untagged segment.
func (ev *vmEvidence) usedSegments() (list []registry.Segment) {
	answering := slices.DeleteFunc(slices.Clone(ev.primary.asked.Addresses), func(a registry.GuestAddress) bool {
		return !usable(a.IP) || !slices.Contains(ev.primary.find(client.TestAddress, a.Segment()).Answering, a.IP)
	})
	tagged := slices.DeleteFunc(slices.Clone(ev.primary.asked.Addresses), func(a registry.GuestAddress) bool { return a.VLAN == 0 })
	for card, c := range ev.cards {
		if c.Down || ev.rules(card) == nil {
			continue
		}
		before := len(list)
		for _, addresses := range [][]registry.GuestAddress{slices.Concat(ev.proof.Addresses, answering), tagged, {{Card: card}}} {
			for _, a := range addresses {
				if a.Card == card && !slices.Contains(list, a.Segment()) {
					list = append(list, a.Segment())
				}
			}
			if len(list) > before {
				break
			}
		}
	}
	return list
}

// usable reports whether clients could use an address. A guest that gets none from DHCP still has link-local addresses.
func usable(ip netip.Addr) bool { return ip.IsGlobalUnicast() }

// faults returns the rehearsals of the disk and of the arbiter that a host's copy fails.
func (o *observer) faults() (list []registry.Finding) {
	for _, test := range []client.Test{client.TestDisk, client.TestArbiter} {
		if f := o.find(test, registry.Segment{}); f.Result == client.Failed {
			list = append(list, f)
		}
	}
	return list
}

// components lists what the tests have shown to be down.
func (ev *vmEvidence) components() (list []client.Component) {
	for _, o := range ev.hosts {
		for card := range ev.cards {
			if ev.rules(card) == nil {
				continue
			}
			if c := ev.tap(o, card); o.rehearses && c.State == client.Down && !ev.lacksBridge(o.name, card) { // a missing bridge is listed as such
				list = append(list, c)
			}
		}
		for _, f := range o.faults() {
			c := client.Component{Kind: client.KindEtcd, Name: "for " + ev.vm.Name + " on " + o.name, Host: o.name, State: client.Down, Since: f.At, Detail: f.Detail}
			if f.Test == client.TestDisk {
				c.Kind, c.Name = client.KindDrive, "on "+o.name
			}
			if f.Test != client.TestDisk || ev.checks[client.KindDrive][o.name].Trouble == "" {
				list = append(list, c)
			}
		}
	}
	for _, duplicate := range ev.duplicates() {
		c := client.Component{Kind: client.KindAddress, Name: duplicate.IP.String(), State: client.Degraded}
		if !slices.ContainsFunc(ev.conflicts[ev.vm.Name], func(other client.Component) bool { return other.Name == c.Name }) {
			c.Detail = fmt.Sprintf("%s and the machine %s both use it", ev.vm.Name, duplicate.MAC)
			list = append(list, c)
		}
	}
	return list
}

// tap is the state of the path from a card's tap on one host to the LAN.
func (ev *vmEvidence) tap(o *observer, card int) client.Component {
	device, toCheck := ev.rules(card).device()
	c := client.Component{Kind: client.KindTap, Name: device + " on " + o.name, Host: o.name, State: client.Up}
	for _, in := range ev.segments {
		if in.Card != card {
			continue
		}
		switch a := ev.attachment(o, in); {
		case a.Verdict == client.No:
			c.State, c.Since, c.Detail = client.Down, o.find(client.TestFrames, in).At, a.Detail
			return c
		case a.Verdict != client.Yes:
			c.State = client.Unknown
		}
	}
	switch bar, barred := ev.proof.Barred[o.name]; {
	case !barred || bar.Card != card:
	case o == ev.primary:
		c.State = client.Unknown
	default:
		c.State, c.Since = client.Down, bar.Since
		c.Detail = fmt.Sprintf("the guest was cut off when it last ran on %s: check %s, "+
			"and then try again with tandem migrate %s --to %[1]s", o.name, toCheck, ev.vm.Name)
	}
	return c
}
