// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/registry"
)

func no(why string) client.Answer { return client.Answer{Verdict: client.No, Detail: why} }

func yes(how string, checked time.Time) client.Answer {
	return client.Answer{Verdict: client.Yes, Detail: how, Checked: checked}
}

func unknown(d client.Doubt, why string) client.Answer {
	return client.Answer{Verdict: client.NotKnown, Doubt: d, Detail: why}
}

// badness orders answers, from 0 for a yes.
func badness(a client.Answer) int {
	switch {
	case a.Verdict == client.Yes:
		return 0
	case a.Verdict == client.No:
		return 5
	case a.Accepted:
		return 1
	case a.Doubt.Serious():
		return 4
	case a.Doubt.Lasting():
		return 2
	}
	return 3
}

// worse returns the worse of two answers, or else the first. A doubt that is accepted must not hide another.
func (t *findings) worse(a, b client.Answer) client.Answer {
	a.Accepted, b.Accepted = a.Accepted || slices.Contains(t.proof.Accepted, a.Doubt), slices.Contains(t.proof.Accepted, b.Doubt)
	if badness(b) > badness(a) {
		return b
	}
	return a
}

func observation(host string, f registry.Finding) client.Observation {
	o := client.Observation{Test: f.Test, Host: host, Card: f.Card, VLAN: f.VLAN, Result: f.Result, Detail: f.Detail, Passed: f.At}
	if f.Station.IP.IsValid() {
		o.Detail = fmt.Sprintf("%s at %s", f.Station.IP, f.Station.MAC)
	}
	return o
}

// guestAnswer says whether the guest works and is reached. silence is why it is not, unless a component names the cause.
func (t *findings) guestAnswer(i *client.VMInfo, crash string) (a client.Answer, silence string) {
	if notRunning(i) {
		return no("the VM is not running"), ""
	}
	guest, r := t.guest(), t.reach()
	if a = t.worse(guest, r.Answer); a.Verdict == client.Yes && r.proven {
		if a.Detail = cmp.Or(r.Detail, a.Detail); !r.Checked.IsZero() && r.Checked.Before(a.Checked) {
			a.Checked = r.Checked
		}
	}
	tapIsDown := func(c client.Component) bool { return c.Kind == client.KindTap && c.Host == t.primary.name }
	if a.Verdict == client.No && (guest.Verdict == client.No || !slices.ContainsFunc(i.Health, tapIsDown)) {
		silence = a.Detail
	}
	if crash != "" {
		a = no("the guest has crashed: " + crash)
	} else if blocked := t.blocked(i, r); blocked != "" {
		a = no(blocked)
	}
	for _, o := range t.hosts {
		for f := range o.asked.All {
			if !f.Test.IsRehearsal() && (f.Test.AsksGuest() || slices.Contains(t.segments, f.Segment())) {
				a.Evidence = append(a.Evidence, observation(o.name, f))
			}
		}
	}
	return a, silence
}

// blocked says which bridge or switch is known to be down between the guest and its clients.
func (t *findings) blocked(i *client.VMInfo, r reach) string {
	for _, c := range i.Health {
		if c.State == client.Down && (c.Kind == client.KindBridge && c.Host == t.primary.name && !r.proven ||
			c.Kind == client.KindSwitch && t.checks[c.Subject()][t.primary.name].Trouble != "") {
			return c.String()
		}
	}
	return ""
}

// failoverAnswer says whether clients would be served after a failover. It takes a VM whose status is still the planner's.
func (t *findings) failoverAnswer(i *client.VMInfo, crashed bool) client.Answer {
	a := no(strings.TrimPrefix(i.Status, "not protected: "))
	var answers []client.Answer
	served := map[string]time.Time{}
	for _, b := range i.Backups() {
		if i.Protected && b.State == cluster.Protected.String() {
			answers = append(answers, t.takeover(i, t.host(b.Node)))
		}
		if at, has := t.proof.Served[b.Node]; has {
			served[b.Node] = at
		}
	}
	if len(answers) > 0 {
		a = slices.MinFunc(answers, func(a, b client.Answer) int { return badness(a) - badness(b) })
	}
	g := t.guest()
	if r := t.reach(); r.Doubt == client.DoubtPath { // the fault may as well be at the backup's port
		g = t.worse(g, r.Answer)
	}
	if works := g.Verdict == client.Yes || g.Doubt == client.DoubtUnasked || slices.Contains(t.proof.Accepted, g.Doubt); a.Verdict == client.Yes && (crashed || !works) {
		a = unknown(client.DoubtGuest, a.Detail+", but the guest is not known to answer")
	}
	for _, host := range HostsOfCopies(i) {
		a.Evidence = append(a.Evidence, t.rehearsals(host)...)
	}
	if len(served) > 0 {
		a.Served = served
	}
	return a
}

// takeover says whether the backup on one host could take over.
func (t *findings) takeover(i *client.VMInfo, o *observer) client.Answer {
	for _, c := range i.Health {
		if stopsVM(c) && (c.Host == "" || c.Host == o.name) {
			return no(c.String())
		}
	}
	a := yes("the backup on "+o.name+" passes its rehearsals", t.now)
	if !o.rehearses {
		return t.worse(a, unknown(client.DoubtUnrehearsed, "host "+o.name+" reports no rehearsals: its daemon is stopped, or its copy is of an older release"))
	}
	weigh := func(b client.Answer) {
		if a = t.worse(a, b); a.Verdict == client.Yes && b.Checked.Before(a.Checked) {
			a.Checked = b.Checked
		}
	}
	for _, r := range t.rehearsals(o.name) {
		switch {
		case r.Test == client.TestFrames:
		case r.Result == client.Pending:
			return unrehearsed(o)
		case r.Result != client.Passed:
			weigh(unknown(client.DoubtUnrehearsed, "on "+o.name+", "+r.Detail))
		default:
			weigh(yes("", r.Passed))
		}
	}
	for _, in := range t.segments {
		weigh(t.takeoverIn(o, in))
	}
	return a
}

func unrehearsed(o *observer) client.Answer {
	return unknown(client.DoubtStarting, "the backup on "+o.name+" has not finished its first rehearsal")
}

// takeoverIn says whether the guest would be reached in a segment if it ran on a host.
func (t *findings) takeoverIn(o *observer, in registry.Segment) client.Answer {
	a := t.attachment(o, in)
	_, seen := t.sighting(in)
	switch {
	case a.Doubt == client.DoubtPending && (o.find(client.TestFrames, in).At.IsZero() || slices.Contains(t.proof.Suspects, o.name)):
		return unrehearsed(o)
	case a.Doubt == client.DoubtPath:
		a.Doubt = client.DoubtTakeover
	case a.Verdict == client.Yes && seen && t.primary.find(client.TestAddress, in).Proven() && o.find(client.TestAddress, in).Unsuccessful():
		a = unknown(client.DoubtTakeover, "the guest is not heard, although others hear it: check the MAC filters of that host's switch port")
	}
	a.Detail = "on " + o.name + ", " + a.Detail
	return a
}

// rehearsals lists the tests of one host's copy, and for a backup that of the network to its primary.
func (t *findings) rehearsals(host string) (list []client.Observation) {
	for f := range t.host(host).rehearsed.All {
		if f.Test.IsRehearsal() {
			list = append(list, observation(host, f))
		}
	}
	node := func(name string) (h client.Node) {
		if at := slices.IndexFunc(t.nodes, func(h client.Node) bool { return h.Name == name }); at >= 0 {
			h = t.nodes[at]
		}
		return h
	}
	if host == t.primary.name || len(list) == 0 {
		return list
	}
	links := t.LinksBetween(node(host), node(t.primary.name))
	if slices.ContainsFunc(links, func(c client.Component) bool { return c.State == client.Up }) {
		return append(list, client.Observation{Test: client.TestLink, Host: host, Result: client.Passed, Passed: t.reports[host].Checked})
	}
	if at := slices.IndexFunc(links, client.Component.Failed); at >= 0 {
		return append(list, client.Observation{Test: client.TestLink, Host: host, Result: client.Failed, Detail: links[at].String(), Passed: links[at].Since})
	}
	return list
}
