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

// Two questions are asked of each segment that the guest uses. Is a host attached to it? And is the guest reached in it?
// The first can be asked of any host. The second also covers filters for the guest's own addresses, so only the
// primary's host can be tested for it.

// attachment says whether a copy on a host can exchange full-sized frames with a segment.
func (t *findings) attachment(o *observer, in registry.Segment) client.Answer {
	frames := o.find(client.TestFrames, in)
	switch {
	case t.isRouted(in):
		return t.routedAttachment(o, in)
	case frames.Passes():
		return yes("", frames.At)
	case frames.Result == "":
		return t.attachmentWithoutFrames(o, in)
	case frames.Result == client.Failed && len(frames.Responders) == 0: // the device is gone
		return no(frames.Detail)
	case !frames.Unsuccessful():
		return unknown(client.DoubtPending, "its test frames have not come back yet")
	}
	reflects := func(other *observer) bool {
		return t.reports[other.name].Reflects && !t.lacksBridge(other.name, in.Card)
	}
	works := func(other *observer) bool { return reflects(other) && other.find(client.TestFrames, in).Proven() }
	inTouch := !frames.OnlySmall && t.besides(o, func(other *observer) bool { return reflects(other) && t.inTouch(o, other, in) }) != nil
	large := o.find(client.TestFullSize, in)
	switch {
	case t.besides(o, works) != nil, t.outdone(o, in), inTouch && frames.Result == client.Failed:
		return no(frames.Detail)
	case inTouch, frames.OnlySmall && large.Passes() && t.provenBesides(o, client.TestFullSize, in):
		return unknown(client.DoubtPath, frames.Detail)
	case large.Passes() && (o != t.primary || frames.OnlySmall || !slices.ContainsFunc(frames.Responders, t.isLiveWitness)):
		return yes("", large.At)
	case large.Result == client.Pending:
		return unknown(client.DoubtPending, frames.Detail)
	}
	_, bridged := t.cards[in.Card].Bridge()
	expected := t.besides(o, reflects) != nil && (bridged || frames.Result == client.Failed) || slices.ContainsFunc(frames.Responders, t.isLiveWitness)
	if neighbour := o.find(client.TestNeighbour, in); expected || frames.OnlySmall || neighbour.Result == client.Failed || neighbour.Passes() {
		return unknown(client.DoubtPath, frames.Detail)
	}
	return unknown(client.DoubtUnrehearsed, frames.Detail)
}

// attachmentWithoutFrames is that of a host which has no copy, or whose copy sends none.
func (t *findings) attachmentWithoutFrames(o *observer, in registry.Segment) client.Answer {
	if t.outdone(o, in) && t.besides(o, func(other *observer) bool { return t.inTouch(o, other, in) }) == nil {
		return no("it does not reach " + t.lanName(in) + ": check the VLANs of its switch port")
	}
	if f := o.find(client.TestAddress, in); f.Passes() && o != t.primary {
		return yes("", f.At)
	}
	if f := o.find(client.TestNeighbour, in); f.Proven() {
		return yes("", f.At)
	}
	return unknown(client.DoubtUnrehearsed, "no test frames are sent in "+t.lanName(in))
}

func (t *findings) isLiveWitness(name string) bool {
	return slices.ContainsFunc(t.nodes, func(h client.Node) bool { return h.Name == name && h.Witness && t.Node(h).State == client.Up })
}

func (t *findings) lanName(in registry.Segment) string {
	if t.isRouted(in) {
		return "the network"
	}
	if vlan := cmp.Or(in.VLAN, t.cards[in.Card].VLAN); vlan != 0 {
		return fmt.Sprintf("VLAN %d", vlan)
	}
	return "the LAN"
}

// inTouch reports whether ARP packets pass between two hosts, because one of them hears the guest on the other.
func (t *findings) inTouch(a, b *observer, in registry.Segment) bool {
	return a == t.primary && b.find(client.TestAddress, in).Proven() || b == t.primary && a.find(client.TestAddress, in).Proven()
}

// outdone reports whether third parties show that another host is better attached to a segment. The best test that either passes decides.
func (t *findings) outdone(o *observer, in registry.Segment) bool {
	for _, test := range []client.Test{client.TestFullSize, client.TestNeighbour, client.TestBroadcasts} {
		f := o.find(test, in)
		if f.Passes() {
			return false
		}
		better := func(other *observer) bool {
			return other.find(test, in).Proven() && other.find(client.TestNeighbour, in).Result != client.Failed
		}
		if f.Unsuccessful() && t.besides(o, better) != nil {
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
	proven  bool              // of a yes: another machine has been involved
	shownBy registry.HostTest // of a no that no rehearsal explains
}

// reach is the worst result of all segments.
func (t *findings) reach() reach {
	if len(t.segments) == 0 {
		return reach{Answer: yes("", time.Time{}), proven: t.besides(nil, func(o *observer) bool { return o.port().Passes() }) != nil}
	}
	worst := t.reachIn(t.segments[0])
	for _, in := range t.segments[1:] {
		if r := t.reachIn(in); condition.Badness(r.Answer) > condition.Badness(worst.Answer) || worst.Verdict == client.Yes && !worst.proven {
			worst = r
		}
	}
	return worst
}

func (t *findings) reachIn(in registry.Segment) reach {
	p := t.primary
	attached := t.attachment(p, in)
	// A firewall may drop the test frames and pass the service. Pings show nothing, because many firewalls pass only those.
	serves := !p.find(client.TestFrames, in).OnlySmall && t.besides(p, func(o *observer) bool {
		return o.port().Proven() && !o.port().Routed && o.port().Segment() == in
	}) != nil
	if attached.Verdict == client.No && !serves {
		return reach{Answer: no(t.tap(p, in.Card).String())}
	}
	if r, is := t.cutOff(in); is {
		return r
	}
	if attached.Doubt == client.DoubtPath && !serves {
		return reach{Answer: unknown(client.DoubtPath, "on "+p.name+", "+attached.Detail+". The fault may also be at the other end")}
	}
	if attached.Doubt == client.DoubtPending && slices.Contains(t.proof.Suspects, p.name) {
		return reach{Answer: unknown(client.DoubtPending, "host "+p.name+" is being tested again")}
	}
	if a, is := t.sighting(in); is {
		return reach{Answer: a, proven: true}
	}
	return reach{Answer: t.unseen(in)}
}

var guestTests = []client.Test{client.TestPort, client.TestAddress, client.TestPing}

// sighting returns the proof that frames of the guest cross the primary's switch port in both directions.
func (t *findings) sighting(in registry.Segment) (client.Answer, bool) {
	for _, test := range guestTests {
		for _, o := range t.hosts {
			if f := o.find(test, in); f.Passes() && f.Segment() == in && (o != t.primary || f.Routed) {
				return yes("it answers host "+o.name, f.At), true
			}
		}
	}
	if f := t.primary.find(client.TestWitness, in); f.Passes() {
		return yes("it answers the witness", f.At), true
	}
	if f := t.primary.find(client.TestGuestMAC, in); f.Passes() {
		return yes(fmt.Sprintf("it answers its own host, %s, and its card reaches %s", t.primary.name, f.Station.IP), f.At), true
	}
	return client.Answer{}, false
}

// cutOff finds a question that the guest answers on its primary's host, but not over the LAN, although the other end works.
func (t *findings) cutOff(in registry.Segment) (reach, bool) {
	if t.isRouted(in) {
		return t.routedCutOff(in)
	}
	p := t.primary
	shown := func(o *observer, test client.Test, what string) (reach, bool) {
		r := reach{Answer: no(what)}
		if t.attachment(p, in).Verdict == client.Yes {
			r.shownBy = registry.HostTest{Host: o.name, Test: test, Segment: in}
		}
		return r, true
	}
	_, seen := t.sighting(in)
	asGuest := p.find(client.TestGuestMAC, in)
	if !seen && asGuest.Unsuccessful() && t.provenBesides(nil, client.TestNeighbour, in) {
		return shown(p, client.TestGuestMAC, "the guest's neighbours in "+t.lanName(in)+" answer the hosts, but not the guest's MAC address")
	}
	for _, test := range guestTests {
		if !p.find(test, in).Proven() || t.besides(p, func(o *observer) bool { return o.find(test, in).Passes() }) != nil {
			continue
		}
		misses := func(o *observer) bool {
			f := o.find(test, in)
			if f.Result != client.Failed || !f.Steady || f.Routed || f.Segment() != in || t.isBlind(o, in) || t.attachment(o, in).Verdict != client.Yes {
				return false
			}
			if test == client.TestAddress {
				return !seen && (asGuest.Result == "" || asGuest.Steady && !o.find(client.TestNeighbour, in).Passes())
			}
			return o.find(client.TestAddress, in).Proven() || p.find(client.TestAddress, in).Result == ""
		}
		if o := t.besides(p, misses); o != nil {
			what := "the guest"
			if test == client.TestPort {
				what = fmt.Sprintf("port %d", t.vm.Spec.Service)
			}
			return shown(o, test, what+" no longer answers host "+o.name+" over the LAN")
		}
	}
	return reach{}, false
}

// isBlind reports whether a host has a fault of its own that may keep it from hearing the guest.
func (t *findings) isBlind(o *observer, in registry.Segment) bool {
	_, barred := t.proof.Barred[o.name]
	return barred || t.lacksBridge(o.name, in.Card) || t.attachment(o, in).Verdict == client.No
}

// unseen judges a segment in which only the guest's own host has heard it. That is enough only if nobody else has a way to.
func (t *findings) unseen(in registry.Segment) client.Answer {
	p := t.primary
	text := "it has answered only its own host, " + p.name
	if !slices.ContainsFunc(guestTests, func(test client.Test) bool { f := p.find(test, in); return f.Passes() && f.Segment() == in }) {
		return yes("", time.Time{}) // there is nothing to reach
	}
	doubt := unknown(client.DoubtPath, text+", so a switch port may lack "+t.lanName(in)+" or filter the guest's MAC address")
	asGuest := p.find(client.TestGuestMAC, in)
	if t.isRouted(in) { // the witness's probes stand for that test
		doubt.Detail, asGuest = text+routedSuspects, p.find(client.TestWitness, in)
	}
	_, barred := t.proof.Barred[p.name]
	pending := asGuest.Result != "" && !asGuest.Steady
	missed := asGuest.Result == client.Failed || t.isRouted(in) && asGuest.Unsuccessful() || barred || slices.Contains(t.proof.Suspects, p.name)
	hearsOthers := p.find(client.TestNeighbour, in).Passes() || p.find(client.TestBroadcasts, in).Passes()
	if t.given.IsValid() && !hearsOthers { // the operator has said that there are clients
		missed = missed || p.find(client.TestFrames, in).Unsuccessful()
	}
	for _, o := range t.hosts {
		if f := o.find(client.TestAddress, in); o != p && !t.lacksBridge(o.name, in.Card) {
			pending = pending || f.Result != "" && !f.Steady || o.rehearses && o.asked.Owner == ""
			missed = missed || f.Unsuccessful()
		}
	}
	switch {
	case pending:
		return unknown(client.DoubtPending, text+", so far")
	case missed:
		return doubt
	}
	return yes(text, time.Time{})
}
