// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/registry"
)

func no(why string) client.Answer { return client.Answer{Verdict: client.No, Detail: why} }

func notKnown(why string) client.Answer {
	return client.Answer{Verdict: client.NotKnown, Detail: why}
}

func observation(host string, f registry.Finding) client.Observation {
	return client.Observation{Test: f.Test, Host: host, Card: f.Card, Result: f.Result, Detail: f.Detail, Passed: f.At}
}

// guestAnswer says whether the guest answers. silence is why it does not, if it has stopped.
func (t findings) guestAnswer(i *client.VMInfo, crash, silence string) client.Answer {
	all := t.sightings()
	a := t.bestSighting(i, all)
	switch blocked := t.blocked(i, all); {
	case i.Status == cluster.NotRunning.String():
		return no("the VM is not running")
	case crash != "":
		a = no("the guest has crashed: " + crash)
	case blocked != "" || silence != "":
		a = no(cmp.Or(blocked, silence))
	}
	for _, s := range all {
		a.Evidence = append(a.Evidence, observation(s.host, s.Finding))
	}
	return a
}

// bestSighting returns the best evidence that the guest answers: that of its service port if it has one, and from another host if possible.
func (t findings) bestSighting(i *client.VMInfo, all []sighting) client.Answer {
	asked := slices.DeleteFunc(slices.Clone(all), func(s sighting) bool { return i.Spec.Service != 0 && s.Test != client.TestPort })
	passed := slices.DeleteFunc(slices.Clone(asked), func(s sighting) bool { return s.Result != client.Passed })
	remote := slices.IndexFunc(passed, func(s sighting) bool { return s.host != t.primary })
	switch {
	case remote >= 0:
		return client.Answer{Verdict: client.Yes, Detail: "it answers host " + passed[remote].host, Checked: passed[remote].At}
	case len(passed) > 0:
		return client.Answer{Verdict: client.Yes, Detail: "it has answered only its own host, " + t.primary, Checked: passed[0].At}
	case i.Spec.Service != 0:
		return notKnown(fmt.Sprintf("port %d has not answered yet", i.Spec.Service))
	case len(asked) > 0:
		return notKnown("it has answered neither ARP nor ping")
	}
	return notKnown("no host can ask it: that needs an address on a bridge, or --service-port")
}

// blocked says what is known to be down between the guest and its clients.
func (t findings) blocked(i *client.VMInfo, all []sighting) string {
	heard := slices.ContainsFunc(all, func(s sighting) bool { return s.host != t.primary && s.Result == client.Passed })
	for _, c := range i.Health {
		here := strings.HasSuffix(c.Name, " on "+t.primary)
		if c.State == client.Down && (c.Kind == client.KindTap && here || c.Kind == client.KindBridge && here && !heard ||
			c.Kind == client.KindSwitch && t.checks[c.Subject()][t.primary].Trouble != "") {
			return c.String()
		}
	}
	return ""
}

// silence says why a guest that has answered before no longer does. Pings alone show nothing, because a firewall in the guest may drop them.
func (t findings) silence(i *client.VMInfo) string {
	all := t.sightings()
	overLAN := func(what, host string) string {
		return fmt.Sprintf("%s no longer answers host %s over the LAN: check the guest, and the firewall and switch port of host %s", what, host, t.primary)
	}
	port, why := fmt.Sprintf("port %d", i.Spec.Service), ""
	for _, s := range all {
		switch {
		case s.Test != client.TestPort || s.Result != client.Failed || s.Earlier && !s.Steady:
		case s.host == t.primary:
			return port + " no longer answers: check the service in the guest with tandem console " + i.Name
		default:
			why = cmp.Or(why, overLAN(port, s.host))
		}
	}
	if s, is := t.cutOff(); is {
		why = cmp.Or(why, overLAN("the guest", s.host))
	}
	gone := slices.ContainsFunc(all, func(s sighting) bool {
		return s.Test == client.TestAddress && s.Result == client.Failed && s.Steady
	})
	if gone && !slices.ContainsFunc(all, func(s sighting) bool { return s.Result == client.Passed }) {
		why = cmp.Or(why, "the guest no longer answers at any of its addresses: check it with tandem console "+i.Name)
	}
	return why
}

// failoverAnswer says whether a backup could take over and serve. It takes a VM whose status is still the planner's.
// pending reports that no backup has finished its first rehearsal.
func (t findings) failoverAnswer(i *client.VMInfo) (a client.Answer, pending bool) {
	a = no(strings.TrimPrefix(i.Status, "not protected: "))
	if i.Protected {
		var answers []client.Answer
		pending = true
		for _, b := range i.Backups() {
			if b.State == cluster.Protected.String() {
				answers = append(answers, t.takeover(i, b.Node))
				pending = pending && slices.ContainsFunc(t.rehearsed[b.Node].Findings, func(f registry.Finding) bool { return f.Test.IsRehearsal() && f.Result == client.Pending })
			}
		}
		if pending = pending && len(answers) > 0; len(answers) > 0 {
			order := []client.Verdict{client.Yes, client.NotKnown, client.No}
			a = slices.MinFunc(answers, func(a, b client.Answer) int { return slices.Index(order, a.Verdict) - slices.Index(order, b.Verdict) })
		}
	}
	for _, host := range HostsOfCopies(i) {
		a.Evidence = append(a.Evidence, t.rehearsals(host)...)
	}
	return a, pending
}

// takeover says whether the backup on one host could take over.
func (t findings) takeover(i *client.VMInfo, host string) client.Answer {
	for _, c := range i.Health {
		ofHost := c.Kind == client.KindBridge || c.Kind == client.KindTap || c.Kind == client.KindDrive || c.Kind == client.KindEtcd
		if stopsVM(c) && (!ofHost || strings.HasSuffix(" "+c.Name, " on "+host)) {
			return no(c.String())
		}
	}
	if _, reported := t.rehearsed[host]; !reported {
		return notKnown("host " + host + " reports no rehearsals: its daemon is stopped, or its copy is of an older release")
	}
	a := client.Answer{Verdict: client.Yes, Detail: "the backup on " + host + " passes its rehearsals", Checked: t.now}
	for _, o := range t.rehearsals(host) {
		switch {
		case o.Result == client.Pending:
			return notKnown("the backup on " + host + " has not finished its first rehearsal")
		case o.Result != client.Passed:
			return notKnown("on " + host + ", " + o.Detail)
		case o.Passed.Before(a.Checked):
			a.Checked = o.Passed
		}
	}
	return a
}

// rehearsals lists the tests of one host's copy, and for a backup that of the network to its primary.
func (t findings) rehearsals(host string) (list []client.Observation) {
	for _, f := range t.rehearsed[host].Findings {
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
	if host == t.primary || len(list) == 0 {
		return list
	}
	links := t.LinksBetween(node(host), node(t.primary))
	if slices.ContainsFunc(links, func(c client.Component) bool { return c.State == client.Up }) {
		return append(list, client.Observation{Test: client.TestLink, Host: host, Result: client.Passed, Passed: t.reports[host].Checked})
	}
	if at := slices.IndexFunc(links, client.Component.Failed); at >= 0 {
		return append(list, client.Observation{Test: client.TestLink, Host: host, Result: client.Failed, Detail: links[at].String(), Passed: links[at].Since})
	}
	return list
}
