// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/site"
)

// findings are the evidence of one VM that is about its copies and its primary as they are now.
//
// A test that fails has two ends. It counts against a host only if the other end is known to work.
type findings struct {
	Survey
	vm       client.VM
	proof    registry.Proof
	cards    []site.Card
	given    netip.Addr         // that clients use, if the operator has said so
	segments []registry.Segment // that the guest uses
	hosts    []*observer        // that report, in the order of their names
	primary  *observer
}

// observer is a host and its evidence of the VM.
type observer struct {
	name      string
	rehearses bool
	rehearsed registry.Evidence
	former    registry.Evidence // of a copy that has ended
	asked     registry.Evidence // of the guest and its neighbours
}

func (o *observer) find(test client.Test, in registry.Segment) registry.Finding {
	if test.IsRehearsal() {
		return o.rehearsed.Find(test, in)
	}
	return o.asked.Find(test, in)
}

func (y Survey) findingsOf(v client.VM, primary string, proof registry.Proof) *findings {
	t := &findings{Survey: y, vm: v, proof: proof, cards: vmspec.Cards(v.Spec), given: vmspec.ServiceAddress(v.Spec)}
	for _, host := range slices.Sorted(maps.Keys(y.reports)) {
		t.hosts = append(t.hosts, y.observerOf(v.Name, host))
	}
	t.primary = t.host(primary)
	t.segments = t.usedSegments()
	return t
}

func (y Survey) observerOf(vm, host string) *observer {
	e, reported := y.reports[host].Evidence[vm]
	if y.snapshot == nil { // the evidence is this host's own
		return &observer{name: host, rehearses: true, rehearsed: e, asked: e}
	}
	c := y.snapshot.Copies[vm][host]
	o := &observer{name: host, rehearses: c.Alive && c.Rehearses}
	switch {
	case o.rehearses && e.Token == c.Token && !e.Former:
		o.rehearsed = e
	case o.rehearses:
		o.rehearsed.Add(registry.Finding{Test: client.TestArbiter, Result: client.Pending})
	case e.Former:
		o.former = e
	}
	switch {
	case reported && e.Owner == y.snapshot.Claims[vm].Owner:
		o.asked = e
	case !reported && c.Alive && c.ServiceDown: // all that an older daemon tells
		o.asked.Add(registry.Finding{Test: client.TestPort, Result: client.Failed, Refused: true})
	}
	return o
}

// host returns the evidence of a host, which is empty if it reports none.
func (t *findings) host(name string) *observer {
	if at := slices.IndexFunc(t.hosts, func(o *observer) bool { return o.name == name }); at >= 0 {
		return t.hosts[at]
	}
	return &observer{name: name}
}

// besides returns the first host other than o that meets a condition, or nil.
func (t *findings) besides(o *observer, meets func(*observer) bool) *observer {
	for _, other := range t.hosts {
		if other != o && meets(other) {
			return other
		}
	}
	return nil
}

// provenBesides reports whether a host other than o has been passing a test.
func (t *findings) provenBesides(o *observer, test client.Test, in registry.Segment) bool {
	return t.besides(o, func(other *observer) bool { return other.find(test, in).Proven() }) != nil
}

// usedSegments lists where the guest has an address that clients could use. For a card without one, it is where the
// guest has sent anything with a tag, or else the card's own segment.
func (t *findings) usedSegments() (list []registry.Segment) {
	answering := slices.DeleteFunc(slices.Clone(t.primary.asked.Addresses), func(a registry.GuestAddress) bool {
		return !usable(a.IP) || !slices.Contains(t.primary.find(client.TestAddress, a.Segment()).Answering, a.IP)
	})
	tagged := slices.DeleteFunc(slices.Clone(t.primary.asked.Addresses), func(a registry.GuestAddress) bool { return a.VLAN == 0 })
	for card, c := range t.cards {
		if _, isTap := c.Tap(); !isTap && !t.isRouted(registry.Segment{Card: card}) || c.Down {
			continue
		}
		before := len(list)
		for _, addresses := range [][]registry.GuestAddress{slices.Concat(t.proof.Addresses, answering), tagged, {{Card: card}}} {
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

// usable reports whether clients could use an address. A guest that gets none from DHCP still has link-local ones.
func usable(ip netip.Addr) bool { return ip.IsGlobalUnicast() }

// lacksBridge reports whether a host's own check of a card's bridge or uplink fails.
func (t *findings) lacksBridge(host string, card int) bool {
	if t.isRouted(registry.Segment{Card: card}) {
		return t.uplinkTrouble(host) != ""
	}
	bridge, has := t.cards[card].Bridge()
	return has && t.checks[client.Subject(client.KindBridge, bridge)][host].Trouble != ""
}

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
func (t *findings) components() (list []client.Component) {
	for _, o := range t.hosts {
		for card := range t.cards {
			if c := t.tap(o, card); o.rehearses && c.State == client.Down && !t.lacksBridge(o.name, card) { // or the host's own check names the cause
				list = append(list, c)
			}
		}
		for _, f := range o.faults() {
			c := client.Component{Kind: client.KindEtcd, Name: "for " + t.vm.Name + " on " + o.name, Host: o.name, State: client.Down, Since: f.At, Detail: f.Detail}
			if f.Test == client.TestDisk {
				c.Kind, c.Name = client.KindDrive, "on "+o.name
			}
			if f.Test != client.TestDisk || t.checks[client.KindDrive][o.name].Trouble == "" {
				list = append(list, c)
			}
		}
	}
	for _, rival := range t.rivals() {
		c := client.Component{Kind: client.KindAddress, Name: rival.IP.String(), State: client.Degraded}
		if !slices.ContainsFunc(t.conflicts[t.vm.Name], func(other client.Component) bool { return other.Name == c.Name }) {
			c.Detail = fmt.Sprintf("%s and the machine %s both use it", t.vm.Name, rival.MAC)
			list = append(list, c)
		}
	}
	return list
}

// tap is the state of the path from a card's tap on one host to the LAN.
func (t *findings) tap(o *observer, card int) client.Component {
	cfg, _ := t.cards[card].Tap()
	suspects := "that host's firewall and the MAC filters of its switch port"
	if routed, is := t.cards[card].Route(); is {
		cfg.Name, suspects = routed.Device(), "that the network lets that host use the guest's address"
	}
	c := client.Component{Kind: client.KindTap, Name: cfg.Name + " on " + o.name, Host: o.name, State: client.Up}
	for _, in := range t.segments {
		if in.Card != card {
			continue
		}
		switch a := t.attachment(o, in); {
		case a.Verdict == client.No:
			c.State, c.Since, c.Detail = client.Down, o.find(client.TestFrames, in).At, a.Detail
			return c
		case a.Verdict != client.Yes:
			c.State = client.Unknown
		}
	}
	switch bar, barred := t.proof.Barred[o.name]; {
	case !barred || bar.Card != card:
	case o == t.primary:
		c.State = client.Unknown
	default:
		c.State, c.Since = client.Down, bar.Since
		c.Detail = fmt.Sprintf("the guest was cut off when it last ran on %s: check %s, "+
			"and then try again with tandem migrate %s --to %[1]s", o.name, suspects, t.vm.Name)
	}
	return c
}
