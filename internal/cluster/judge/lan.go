// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
)

// This file answers two questions for each segment that the guest uses. Is a host attached to the segment? And is the guest reached
// in it? The first can be tested on any host. The second also covers filters for the guest's own addresses, so it can be tested
// only on the primary's host.
//
// A no can move the VM (fitness.go), so a failed test gives a no only if the fault is known to be at this end: the device is gone,
// the other end is proven to work, or a third party answers another host and not this one. Otherwise the answer is unknown.

// attachment says whether a copy on a host can exchange full-sized frames with a segment.
func (ev *vmEvidence) attachment(o *observer, in registry.Segment) client.Answer {
	frames := o.find(client.TestFrames, in)
	switch {
	case ev.isRouted(in):
		return ev.routedAttachment(o, in)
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
func (ev *vmEvidence) attachmentWithLostFrames(o *observer, in registry.Segment, frames registry.Finding) client.Answer {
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
	_, bridged := ev.cards[in.Card].Bridge()
	serverShouldAnswer := ev.otherHost(o, reflects) != nil && (bridged || frames.Result == client.Failed)
	neighbour := o.find(client.TestNeighbour, in)
	hasOtherEnd := frames.OnlySmall || neighbour.Result == client.Failed || neighbour.Passes()
	if serverShouldAnswer || witnessShouldAnswer || hasOtherEnd {
		return unknown(client.DoubtPath, frames.Detail)
	}
	return unknown(client.DoubtUnrehearsed, frames.Detail)
}

// attachmentWithoutFrames judges a host that has no copy, or whose copy sends no test frames.
func (ev *vmEvidence) attachmentWithoutFrames(o *observer, in registry.Segment) client.Answer {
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

func (ev *vmEvidence) isLiveWitness(name string) bool {
	return slices.ContainsFunc(ev.nodes, func(h client.Node) bool { return h.Name == name && h.Witness && ev.Node(h).State == client.Up })
}

func (ev *vmEvidence) lanName(in registry.Segment) string {
	if ev.isRouted(in) {
		return "the network"
	}
	if vlan := cmp.Or(in.VLAN, ev.cards[in.Card].VLAN); vlan != 0 {
		return fmt.Sprintf("VLAN %d", vlan)
	}
	return "the LAN"
}

// exchangeARP reports whether ARP packets pass between two hosts, because one of them hears the guest on the other.
func (ev *vmEvidence) exchangeARP(a, b *observer, in registry.Segment) bool {
	return a == ev.primary && b.find(client.TestAddress, in).Proven() || b == ev.primary && a.find(client.TestAddress, in).Proven()
}

// isWorseAttached reports whether third parties show that another host is better attached to a segment. The strongest test that either host passes decides.
func (ev *vmEvidence) isWorseAttached(o *observer, in registry.Segment) bool {
	for _, test := range []client.Test{client.TestFullSize, client.TestNeighbour, client.TestBroadcasts} {
		f := o.find(test, in)
		if f.Passes() {
			return false
		}
		better := func(other *observer) bool {
			return other.find(test, in).Proven() && other.find(client.TestNeighbour, in).Result != client.Failed
		}
		if f.Unsuccessful() && ev.otherHost(o, better) != nil {
			return true
		}
	}
	return false
}

// hearsLAN reports whether a host has any sign of life from a segment.
func (o *observer) hearsLAN(in registry.Segment) bool {
	return slices.ContainsFunc([]client.Test{client.TestFrames, client.TestNeighbour, client.TestBroadcasts, client.TestAddress},
		func(test client.Test) bool { return o.find(test, in).Passes() })
}

// reach is whether a guest is reached over the LAN.
type reach struct {
	client.Answer
	proven  bool              // for a yes: a machine other than the primary's host has reached the guest
	shownBy registry.HostTest // for a no that no rehearsal explains: the test that has shown it
}

// reach is the worst result of all segments.
func (ev *vmEvidence) reach() reach {
	if len(ev.segments) == 0 {
		return reach{Answer: yes("", time.Time{}), proven: ev.otherHost(nil, func(o *observer) bool { return o.port().Passes() }) != nil}
	}
	worst := ev.reachIn(ev.segments[0])
	for _, in := range ev.segments[1:] {
		r, unprovenYes := ev.reachIn(in), worst.Verdict == client.Yes && !worst.proven
		if unprovenYes || condition.Badness(r.Answer) > condition.Badness(worst.Answer) {
			worst = r
		}
	}
	return worst
}

func (ev *vmEvidence) reachIn(in registry.Segment) reach {
	p := ev.primary
	attached := ev.attachment(p, in)
	// A firewall may drop the test frames and pass the service. Pings show nothing, because many firewalls pass only those.
	serves := !p.find(client.TestFrames, in).OnlySmall && ev.otherHost(p, func(o *observer) bool {
		return o.port().Proven() && !o.port().Routed && o.port().Segment() == in
	}) != nil
	if attached.Verdict == client.No && !serves {
		return reach{Answer: no(ev.tap(p, in.Card).String())}
	}
	if r, is := ev.cutOff(in); is {
		return r
	}
	if attached.Doubt == client.DoubtPath && !serves {
		return reach{Answer: unknown(client.DoubtPath, "on "+p.name+", "+attached.Detail+". The fault may also be at the other end")}
	}
	if attached.Doubt == client.DoubtPending && slices.Contains(ev.proof.Suspects, p.name) {
		return reach{Answer: unknown(client.DoubtPending, "host "+p.name+" is being tested again")}
	}
	if a, is := ev.proofOfReach(in); is {
		return reach{Answer: a, proven: true}
	}
	return reach{Answer: ev.reachWithoutProof(in)}
}

var guestTests = []client.Test{client.TestPort, client.TestAddress, client.TestPing}

// proofOfReach returns the proof that frames of the guest cross the primary's switch port in both directions.
func (ev *vmEvidence) proofOfReach(in registry.Segment) (client.Answer, bool) {
	for _, test := range guestTests {
		for _, o := range ev.hosts {
			f := o.find(test, in)
			crossesPort := o != ev.primary || f.Routed
			if f.Passes() && f.Segment() == in && crossesPort {
				return yes("it answers host "+o.name, f.At), true
			}
		}
	}
	if f := ev.primary.find(client.TestWitness, in); f.Passes() {
		return yes("it answers the witness", f.At), true
	}
	if f := ev.primary.find(client.TestGuestMAC, in); f.Passes() {
		return yes(fmt.Sprintf("it answers its own host, %s, and its card reaches %s", ev.primary.name, f.Station.IP), f.At), true
	}
	return client.Answer{}, false
}

// cutOff finds a test that the guest passes on its primary's host, but fails over the LAN, although the other end works.
func (ev *vmEvidence) cutOff(in registry.Segment) (reach, bool) {
	if ev.isRouted(in) {
		return ev.routedCutOff(in)
	}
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

// hasOwnFault reports whether a host has a fault of its own that may keep it from hearing the guest.
func (ev *vmEvidence) hasOwnFault(o *observer, in registry.Segment) bool {
	_, barred := ev.proof.Barred[o.name]
	return barred || ev.lacksBridge(o.name, in.Card) || ev.attachment(o, in).Verdict == client.No
}

// reachWithoutProof judges a segment in which only the guest's own host has heard it. That is enough only if no other machine has a way to ask it.
func (ev *vmEvidence) reachWithoutProof(in registry.Segment) client.Answer {
	p := ev.primary
	text := "it has answered only its own host, " + p.name
	if !slices.ContainsFunc(guestTests, func(test client.Test) bool { f := p.find(test, in); return f.Passes() && f.Segment() == in }) {
		return yes("", time.Time{}) // there is nothing to reach
	}
	mayBeCutOff := unknown(client.DoubtPath, text+", so a switch port may lack "+ev.lanName(in)+" or filter the guest's MAC address")
	asGuest := p.find(client.TestGuestMAC, in)
	if ev.isRouted(in) { // the witness's probes replace the test with the guest's MAC address
		mayBeCutOff.Detail, asGuest = text+routedSuspects, p.find(client.TestWitness, in)
	}
	_, barred := ev.proof.Barred[p.name]
	pending := asGuest.Result != "" && !asGuest.Steady
	failedBefore := barred || slices.Contains(ev.proof.Suspects, p.name)
	failsAsGuest := asGuest.Result == client.Failed || ev.isRouted(in) && asGuest.Unsuccessful()
	missed := failedBefore || failsAsGuest
	hearsOthers := p.find(client.TestNeighbour, in).Passes() || p.find(client.TestBroadcasts, in).Passes()
	if ev.serviceAddress.IsValid() && !hearsOthers { // the operator has said that there are clients
		missed = missed || p.find(client.TestFrames, in).Unsuccessful()
	}
	for _, o := range ev.hosts {
		if f := o.find(client.TestAddress, in); o != p && !ev.lacksBridge(o.name, in.Card) {
			changing, unreported := f.Result != "" && !f.Steady, o.rehearses && o.asked.Owner == ""
			pending = pending || changing || unreported
			missed = missed || f.Unsuccessful()
		}
	}
	switch {
	case pending:
		return unknown(client.DoubtPending, text+", so far")
	case missed:
		return mayBeCutOff
	}
	return yes(text, time.Time{})
}
