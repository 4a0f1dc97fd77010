// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
	"tandem/internal/host/route"
)

// routedRules are the cardRules of a routed card. It has no test frames, because only the primary's server may send from the
// guest's address. Each server checks its own uplink instead, and the other machines ask the guest with full-sized probes that take
// the clients' path.
type routedRules struct {
	*vmEvidence
	card nic.Routed
}

func (routedRules) networkName(registry.Segment) string { return "the network" }

func (ev routedRules) device() (name, toCheck string) {
	return ev.card.Config.Device(), "that the network lets that host use the guest's address"
}

func (ev routedRules) thirdParty(in registry.Segment) (f registry.Finding, fails bool, causes string) {
	f = ev.primary.find(client.TestWitness, in)
	return f, f.Unsuccessful(), fmt.Sprintf("its address may be wrong or lack BGP or an agent, or a firewall drops UDP port %d or full-sized packets", route.ProbePort)
}

func (routedRules) unrehearsed(host string, _ registry.Segment) (string, condition.Variant) {
	return "nothing shows that the network would follow the guest to " + host, condition.OnRoutedCard
}

func (ev routedRules) attachment(o *observer, in registry.Segment) client.Answer {
	if trouble := ev.pathTrouble(o.name, in.Card); trouble != "" {
		return no(trouble)
	}
	if o.find(client.TestNeighbour, in).Result != "" && ev.isWorseAttached(o, in) {
		return no("no machine answers through its uplink, although one answers another server: check its cable and its switch port")
	}
	unchecked := func(p nic.Path) bool {
		_, checked := ev.checks[client.Subject(p.Kind, p.Name)][o.name]
		return !checked
	}
	if slices.ContainsFunc(ev.card.Paths(), unchecked) {
		return unknown(client.DoubtPending, "it has not checked its uplink yet")
	}
	return yes("", ev.now)
}

// cutOff finds a guest that answers its own host and nobody else. A single machine that gets no answer may be at fault itself, so two must agree.
func (ev routedRules) cutOff(in registry.Segment) (reach, bool) {
	p := ev.primary
	_, seen := ev.proofOfReach(in)
	mayBeDuplicate := len(ev.duplicates()) > 0 || p.find(client.TestUnique, in).Result == client.Pending
	if seen || !p.find(client.TestAddress, in).Proven() || mayBeDuplicate {
		return reach{}, false
	}
	var missing []string
	shownBy := registry.HostTest{Test: client.TestAddress, Segment: in}
	for _, o := range ev.hosts {
		if f := o.find(client.TestAddress, in); o != p && f.Unsuccessful() && ev.attachment(o, in).Verdict == client.Yes {
			missing = append(missing, "host "+o.name)
			if f.Result == client.Failed {
				shownBy.Host = o.name
			}
		}
	}
	if f := p.find(client.TestWitness, in); f.Unsuccessful() && slices.ContainsFunc(ev.proof.Passed, func(h registry.HostTest) bool { return h.Test == f.Test }) {
		missing = append(missing, "the witness")
	}
	if len(missing) < 2 || shownBy.Host == "" {
		return reach{}, false
	}
	return reach{Answer: no("the guest no longer answers " + strings.Join(missing, " or ") + " over the network"), shownBy: shownBy}, true
}

func (ev routedRules) takeover(o *observer, in registry.Segment) client.Answer {
	attached, asked := ev.attachment(o, in), o.find(client.TestAddress, in)
	_, seen := ev.proofOfReach(in)
	port := o.port()
	hears := asked.Passes() || port.Passes() && port.Segment() == in
	othersHear := seen && ev.primary.find(client.TestAddress, in).Proven()
	switch {
	case attached.Doubt == client.DoubtPending:
		attached.Doubt = client.DoubtStarting
	case attached.Verdict != client.Yes:
	case othersHear && !hears && asked.Unsuccessful():
		return unknown(client.DoubtTakeover, "it does not hear the guest, although others do")
	case asked.Routed && !ev.hasAgents():
		return unknown(client.DoubtUnrehearsed, "the guest's address is in none of its subnets and has no agent, and tandem can't see what a router would do")
	case ev.primary.find(client.TestBroadcasts, in).Unsuccessful() && !ev.hasAgents():
		return unknown(client.DoubtUnrehearsed, "the network passes no ARP requests between the servers, so the guest's address may need an agent, as in a cloud")
	}
	return attached
}

// privateRules are those of a private card. Only the servers ask its guest, through the tunnel that the other guests' packets take.
type privateRules struct{ routedRules }

func (privateRules) networkName(registry.Segment) string { return "the other servers" }

func (ev privateRules) device() (name, toCheck string) {
	return ev.card.Config.Device(), "that host's firewall, and its connections to the other servers"
}

func (privateRules) thirdParty(registry.Segment) (_ registry.Finding, fails bool, causes string) {
	return registry.Finding{}, false, "the guests on other servers may not reach it"
}

// pathVariant returns the variant for the findings about the way to a card.
func (ev *vmEvidence) pathVariant(in registry.Segment) condition.Variant {
	if ev.network(in.Card).Kind() == nic.KindPrivate {
		return condition.OnPrivateCard
	}
	return ""
}

// withRoutedVariant words the findings of a silent guest whose only card is routed. tandem is its DHCP server. And while the daemon of
// its primary's host is away, nobody asks the guest directly, and nobody restarts the tunnel there.
func (ev *vmEvidence) withRoutedVariant(list []condition.Finding) []condition.Finding {
	cfg, routed := ev.vm.Spec.Route()
	if !routed || len(ev.cards) != 1 {
		return list
	}
	for i, f := range list {
		switch isSilent := f.Kind == condition.GuestSilent || f.Kind == condition.NoAddress; {
		case !isSilent || f.Variant != "":
		case ev.snapshot != nil && ev.primary.name != "" && !ev.alive[ev.primary.name]:
			list[i] = condition.Finding{Kind: condition.CutOff, Variant: condition.WithoutDaemon, Subject: "daemon", Host: ev.primary.name, Component: f.Component,
				Summary: "the guest is not reached, and its packets may need the daemon on " + ev.primary.name + ", which does not report"}
		default:
			list[i].Variant, list[i].Values = condition.OnRoutedCard, map[string]string{"addresses": joinAddresses(cfg.Addresses)}
		}
	}
	return list
}

// routerRule finds a router that may still send a guest's packets to the server on which the guest has run before.
func (ev *vmEvidence) routerRule() (list []condition.Finding) {
	hasMoved := slices.ContainsFunc(slices.Collect(maps.Keys(ev.proof.Served)), func(host string) bool { return host != ev.primary.name })
	for _, in := range ev.segments {
		if f := ev.primary.find(client.TestRouter, in); f.Result == client.Failed && hasMoved {
			list = append(list, condition.Finding{Kind: condition.PathUnproven, Variant: condition.OnRoutedCard, Subject: "router", Host: ev.primary.name,
				Summary: fmt.Sprintf("the router %s has not answered %s, and may still send the guest's packets to another server", f.Detail, ev.primary.name)})
		}
	}
	return list
}

// unusedRule finds the address of a routed card that the guest has not taken, while it answers at the other.
func (ev *vmEvidence) unusedRule() (list []condition.Finding) {
	for card, c := range ev.cards {
		f := ev.primary.find(client.TestAddress, registry.Segment{Card: card})
		for _, ip := range c.Network().Addresses() {
			if f.Proven() && !slices.Contains(f.Answering, ip) {
				list = append(list, condition.Finding{Kind: condition.AddressUnused, Subject: ip.String(), Summary: "the guest does not answer at " + ip.String()})
			}
		}
	}
	return list
}

// hasAgents reports whether an agent moves each of the routed card's addresses.
func (ev *vmEvidence) hasAgents() bool {
	cfg, _ := ev.vm.Spec.Route()
	return ev.snapshot != nil && !slices.ContainsFunc(cfg.Addresses, func(ip netip.Addr) bool { return ev.snapshot.AgentOf(ev.vm, ip).ID == "" })
}
