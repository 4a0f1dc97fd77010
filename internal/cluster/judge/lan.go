// SPDX-License-Identifier: Apache-2.0

package judge

import (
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

func (ev *vmEvidence) isLiveWitness(name string) bool {
	return slices.ContainsFunc(ev.nodes, func(h client.Node) bool { return h.Name == name && h.Witness && ev.Node(h).State == client.Up })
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
	if r, is := ev.rules(in.Card).cutOff(in); is {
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

// servesUnreported reports whether the guest keeps answering other machines, although the daemon of its primary's host is silent.
func (ev *vmEvidence) servesUnreported() bool {
	answered := func(o *observer) bool {
		return o.port().Proven() || slices.ContainsFunc(ev.segments, func(in registry.Segment) bool { return o.find(client.TestAddress, in).Proven() })
	}
	return ev.primary.name != "" && !ev.alive[ev.primary.name] && ev.otherHost(ev.primary, answered) != nil
}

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
	asGuest, failsAsGuest, causes := ev.rules(in.Card).thirdParty(in)
	mayBeCutOff := unknown(client.DoubtPath, text+", so "+causes)
	_, barred := ev.proof.Barred[p.name]
	pending := asGuest.Result != "" && !asGuest.Steady
	failedBefore := barred || slices.Contains(ev.proof.Suspects, p.name)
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
