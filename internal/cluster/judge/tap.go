// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"fmt"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
)

// tapRules are the cardRules of a card whose frames reach a LAN through a tap. They rest on the test frames of the copies.
type tapRules struct {
	*vmEvidence
	card nic.Tap
}

func (ev tapRules) networkName(in registry.Segment) string {
	if vlan := cmp.Or(in.VLAN, ev.cards[in.Card].VLAN); vlan != 0 {
		return fmt.Sprintf("VLAN %d", vlan)
	}
	return "the LAN"
}

func (ev tapRules) device() (name, toCheck string) {
	return ev.card.Name, "that host's firewall and the MAC filters of its switch port"
}

func (ev tapRules) thirdParty(in registry.Segment) (f registry.Finding, fails bool, causes string) {
	f = ev.primary.find(client.TestGuestMAC, in)
	return f, f.Result == client.Failed, "a switch port may lack " + ev.networkName(in) + " or filter the guest's MAC address"
}

func (ev tapRules) unrehearsed(host string, in registry.Segment) (string, condition.Variant) {
	return "the backup on " + host + " can't test its way to " + ev.networkName(in), ""
}

func (ev tapRules) attachment(o *observer, in registry.Segment) client.Answer {
	frames := o.find(client.TestFrames, in)
	switch {
	case frames.Passes():
		return yes("", frames.At)
	case frames.Result == "":
		return ev.attachmentWithoutFrames(o, in)
	case frames.Result == client.Failed && len(frames.Responders) == 0: // the device is gone
		return no(frames.Detail)
	case !frames.Unsuccessful():
		return unknown(client.DoubtPending, "its test frames have not come back yet")
	}
	return ev.attachmentWithLostFrames(o, in, frames)
}

// attachmentWithLostFrames decides whether it is a host's own fault that its test frames do not come back.
func (ev tapRules) attachmentWithLostFrames(o *observer, in registry.Segment, frames registry.Finding) client.Answer {
	reflects := func(other *observer) bool {
		return ev.reports[other.name].Reflects && !ev.lacksBridge(other.name, in.Card)
	}
	works := func(other *observer) bool { return reflects(other) && other.find(client.TestFrames, in).Proven() }
	onlyARPPasses := !frames.OnlySmall && ev.otherHost(o, func(other *observer) bool { return reflects(other) && ev.exchangeARP(o, other, in) }) != nil
	large := o.find(client.TestFullSize, in)
	largeLostOnlyBetweenHosts := frames.OnlySmall && large.Passes() && ev.provenOnOtherHost(o, client.TestFullSize, in)
	witnessShouldAnswer := slices.ContainsFunc(frames.Responders, ev.isLiveWitness)
	primaryLostWitness := o == ev.primary && !frames.OnlySmall && witnessShouldAnswer
	switch {
	case ev.otherHost(o, works) != nil, ev.isWorseAttached(o, in), onlyARPPasses && frames.Result == client.Failed:
		return no(frames.Detail)
	case onlyARPPasses, largeLostOnlyBetweenHosts:
		return unknown(client.DoubtPath, frames.Detail)
	case large.Passes() && !primaryLostWitness:
		return yes("", large.At)
	case large.Result == client.Pending:
		return unknown(client.DoubtPending, frames.Detail)
	}
	serverShouldAnswer := ev.otherHost(o, reflects) != nil && (ev.card.Bridge != "" || frames.Result == client.Failed)
	neighbour := o.find(client.TestNeighbour, in)
	hasOtherEnd := frames.OnlySmall || neighbour.Result == client.Failed || neighbour.Passes()
	if serverShouldAnswer || witnessShouldAnswer || hasOtherEnd {
		return unknown(client.DoubtPath, frames.Detail)
	}
	return unknown(client.DoubtUnrehearsed, frames.Detail)
}

// attachmentWithoutFrames judges a host that has no copy, or whose copy sends no test frames.
func (ev tapRules) attachmentWithoutFrames(o *observer, in registry.Segment) client.Answer {
	if ev.isWorseAttached(o, in) && ev.otherHost(o, func(other *observer) bool { return ev.exchangeARP(o, other, in) }) == nil {
		return no("it does not reach " + ev.lanName(in) + ": check the VLANs of its switch port")
	}
	if f := o.find(client.TestAddress, in); f.Passes() && o != ev.primary {
		return yes("", f.At)
	}
	if f := o.find(client.TestNeighbour, in); f.Proven() {
		return yes("", f.At)
	}
	return unknown(client.DoubtUnrehearsed, "no test frames are sent in "+ev.lanName(in))
}

// cutOff finds a test that the guest passes on its primary's host, but fails over the LAN, although the other end works.
func (ev tapRules) cutOff(in registry.Segment) (reach, bool) {
	p := ev.primary
	shown := func(o *observer, test client.Test, what string) (reach, bool) {
		r := reach{Answer: no(what)}
		if ev.attachment(p, in).Verdict == client.Yes {
			r.shownBy = registry.HostTest{Host: o.name, Test: test, Segment: in}
		}
		return r, true
	}
	_, seen := ev.proofOfReach(in)
	asGuest := p.find(client.TestGuestMAC, in)
	if !seen && asGuest.Unsuccessful() && ev.provenOnOtherHost(nil, client.TestNeighbour, in) {
		return shown(p, client.TestGuestMAC, "the guest's neighbours in "+ev.lanName(in)+" answer the hosts, but not the guest's MAC address")
	}
	for _, test := range guestTests {
		if !p.find(test, in).Proven() || ev.otherHost(p, func(o *observer) bool { return o.find(test, in).Passes() }) != nil {
			continue
		}
		misses := func(o *observer) bool {
			f := o.find(test, in)
			failsSteadily := f.Result == client.Failed && f.Steady
			direct := !f.Routed && f.Segment() == in
			if !failsSteadily || !direct {
				return false
			}
			if ev.hasOwnFault(o, in) || ev.attachment(o, in).Verdict != client.Yes {
				return false
			}
			if test == client.TestAddress {
				noThirdParty := asGuest.Result == "" || asGuest.Steady && !o.find(client.TestNeighbour, in).Passes()
				return !seen && noThirdParty
			}
			return o.find(client.TestAddress, in).Proven() || p.find(client.TestAddress, in).Result == ""
		}
		if o := ev.otherHost(p, misses); o != nil {
			what := "the guest"
			if test == client.TestPort {
				what = fmt.Sprintf("port %d", ev.vm.Spec.Service)
			}
			return shown(o, test, what+" no longer answers host "+o.name+" over the LAN")
		}
	}
	return reach{}, false
}

func (ev tapRules) takeover(o *observer, in registry.Segment) client.Answer {
	a := ev.attachment(o, in)
	_, seen := ev.proofOfReach(in)
	neverPassed := o.find(client.TestFrames, in).At.IsZero() || slices.Contains(ev.proof.Suspects, o.name)
	unheard := ev.primary.find(client.TestAddress, in).Proven() && o.find(client.TestAddress, in).Unsuccessful()
	switch {
	case a.Doubt == client.DoubtPending && neverPassed:
		a.Doubt = client.DoubtStarting
	case a.Doubt == client.DoubtPath:
		a.Doubt = client.DoubtTakeover
	case a.Verdict == client.Yes && seen && unheard:
		a = unknown(client.DoubtTakeover, "it does not hear the guest, although others do, so its switch port may filter MAC addresses")
	}
	return a
}
