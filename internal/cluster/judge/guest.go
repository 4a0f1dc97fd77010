// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/site"
)

// guest says whether the guest itself works, whatever lies between it and its clients.
func (t *findings) guest() client.Answer {
	a := t.addresses()
	if port, asked := t.service(a); asked {
		switch {
		case port.Verdict == client.Yes && a.Verdict == client.No: // it has begun to ignore the hosts' ARP requests
			a = port
		case a.Verdict == client.No && port.Verdict != client.No, a.Doubt == client.DoubtAddress && port.Verdict != client.No:
		case a.Doubt == client.DoubtPending && t.proof.Unwell && port.Verdict == client.Yes:
		default:
			a = port
		}
	}
	switch rival := t.rival(); {
	case rival.MAC != "":
		return unknown(client.DoubtDuplicate, fmt.Sprintf("another machine, %s, also answers at %s, so clients may reach that instead", rival.MAC, rival.IP))
	case t.proof.Starting && a.Verdict != client.Yes && a.Doubt != client.DoubtUnasked && a.Doubt != client.DoubtAddress:
		if t.vm.Spec.Service != 0 {
			return unknown(client.DoubtStarting, fmt.Sprintf("port %d has not answered yet", t.vm.Spec.Service))
		}
		return unknown(client.DoubtStarting, "the guest has not answered yet")
	}
	return a
}

// rival returns another machine that uses an address of the guest, if there is one.
func (t *findings) rival() registry.Station {
	for f := range t.primary.asked.All {
		if f.Test == client.TestUnique && f.Result == client.Failed {
			return f.Station
		}
	}
	return registry.Station{}
}

// addressFinding returns the best evidence of the addresses that the guest has in a segment. Its own host asks for all of them.
func (t *findings) addressFinding(in registry.Segment) registry.Finding {
	best := t.primary.find(client.TestAddress, in)
	for _, o := range t.hosts {
		f := o.find(client.TestAddress, in)
		if f.Passes() && !best.Passes() || best.Result == "" && f.Result != "" && t.attachment(o, in).Verdict == client.Yes {
			best = f
		}
	}
	return best
}

// addresses says whether the guest answers where its clients look for it: in each segment, at one of the addresses that it has had there.
func (t *findings) addresses() client.Answer {
	var now, lost []string
	var checked time.Time
	bridged, pending := false, false
	for _, in := range t.segments {
		_, has := t.cards[in.Card].Bridge()
		f, had := t.addressFinding(in), t.proof.AddressesIn(in)
		bridged = bridged || has
		if at := slices.IndexFunc(f.Answering, usable); at >= 0 {
			now, checked = append(now, f.Answering[at].String()), f.At
		}
		kept := slices.ContainsFunc(had, func(ip netip.Addr) bool { return slices.Contains(f.Answering, ip) })
		switch {
		case len(had) > 0 && !kept && f.Steady:
			lost = append(lost, had[0].String())
		case len(had) > 0 && !kept, t.proof.Unwell && t.primary.find(client.TestUnique, in).Result == client.Pending:
			pending = true
		}
	}
	switch {
	case len(lost) > 0 && len(now) > 0:
		return unknown(client.DoubtAddress, fmt.Sprintf("the guest answers at %s, but no longer at %s", strings.Join(now, " and "), strings.Join(lost, " and ")))
	case len(lost) > 0:
		return no("the guest no longer answers at any of its addresses: check it with tandem console " + t.vm.Name)
	case pending:
		return unknown(client.DoubtPending, "the guest is being asked for its addresses")
	case len(now) > 0:
		return yes("it has answered only its own host, "+t.primary.name, checked)
	case !slices.ContainsFunc(t.cards, func(c site.Card) bool { return c.Network != "none" && !c.Down }):
		return client.Answer{Verdict: client.NotKnown, Doubt: client.DoubtUnasked, Accepted: true, Detail: "no host can ask it, because it has no network"}
	case bridged:
		return unknown(client.DoubtNoAddress, "the guest has answered at no address, or only at a link-local one: check its DHCP server")
	}
	return unknown(client.DoubtUnasked, "no host can ask it: that needs an address on a bridge, or --service-port")
}

func (o *observer) port() registry.Finding { return o.find(client.TestPort, registry.Segment{}) }

// service says whether the service port answers. A port that is silent, and does not refuse, may be behind a firewall
// or a router that stops only the hosts. So it counts as down only if it has answered on the same direct path before.
func (t *findings) service(addresses client.Answer) (a client.Answer, asked bool) {
	port, passes := fmt.Sprintf("port %d", t.vm.Spec.Service), func(o *observer) bool { return o.port().Passes() }
	if o := t.besides(t.primary, passes); o != nil {
		return yes("it answers host "+o.name, o.port().At), true
	}
	if passes(t.primary) {
		return yes("it has answered only its own host, "+t.primary.name, t.primary.port().At), true
	}
	check := ": check the service in the guest with tandem console " + t.vm.Name
	a = unknown(client.DoubtPending, port+" has not answered yet")
	for _, o := range t.hosts {
		f := o.port()
		direct := !f.Routed && addresses.Doubt != client.DoubtPending &&
			(o == t.primary && (f.Steady || !f.Earlier) || f.Steady && o.find(client.TestAddress, f.Segment()).Proven())
		switch {
		case f.Result == client.Failed && (f.Refused || direct):
			return no(port + " no longer answers" + check), true
		case f.Refused:
			return no(port + " refuses connections" + check), true
		case f.Unsuccessful() && addresses.Doubt == client.DoubtNoAddress:
			a = unknown(client.DoubtPort, port+" does not answer, and "+addresses.Detail)
		case f.Unsuccessful():
			a = unknown(client.DoubtPort, port+" does not answer the hosts: check the service, and that routes and firewalls let the hosts reach it")
		}
	}
	return a, t.vm.Spec.Service != 0
}
