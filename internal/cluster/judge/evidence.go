// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"fmt"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

// addEvidence lists the tests behind a VM's two answers.
func (ev *vmEvidence) addEvidence(i *registry.VMInfo) {
	for _, o := range ev.hosts {
		for f := range o.asked.All {
			ofGuest := f.Test.AsksGuest() || f.Test == client.TestCheck
			if ofGuest || !f.Test.IsRehearsal() && slices.Contains(ev.segments, f.Segment()) {
				i.GuestAnswers.Evidence = append(i.GuestAnswers.Evidence, observation(o.name, f))
			}
		}
	}
	for _, host := range HostsOfCopies(i) {
		i.FailoverWorks.Evidence = append(i.FailoverWorks.Evidence, ev.rehearsals(host)...)
	}
	served := map[string]time.Time{}
	for _, b := range i.Backups() {
		if at, has := ev.proof.Served[b.Node]; has {
			served[b.Node] = at
			i.FailoverWorks.Served = served
		}
	}
}

func observation(host string, f registry.Finding) client.Observation {
	o := client.Observation{Test: f.Test, Check: f.Check, Host: host, Card: f.Card, VLAN: f.VLAN, Result: f.Result, Detail: f.Detail, Passed: f.At}
	if f.Result == client.Ignored && f.Refused && (f.Test == client.TestCheck || f.Test == client.TestPort) { // the guest has answered, and wrongly
		o.Result = client.Failed
	}
	if f.Station.IP.IsValid() {
		o.Detail = fmt.Sprintf("%s at %s", f.Station.IP, f.Station.MAC)
	}
	return o
}

// rehearsals lists the tests of one host's copy, and for a backup also the test of the link to its primary.
func (ev *vmEvidence) rehearsals(host string) (list []client.Observation) {
	for f := range ev.host(host).rehearsed.All {
		if f.Test.IsRehearsal() {
			list = append(list, observation(host, f))
		}
	}
	if host == ev.primary.name || len(list) == 0 {
		return list
	}
	links := ev.LinksBetween(nodeNamed(ev.nodes, host), nodeNamed(ev.nodes, ev.primary.name))
	if slices.ContainsFunc(links, func(c client.Component) bool { return c.State == client.Up }) {
		return append(list, client.Observation{Test: client.TestLink, Host: host, Result: client.Passed, Passed: ev.reports[host].Checked})
	}
	if at := slices.IndexFunc(links, client.Component.Failed); at >= 0 {
		return append(list, client.Observation{Test: client.TestLink, Host: host, Result: client.Failed, Detail: links[at].String(), Passed: links[at].Since})
	}
	return list
}

// nodeNamed returns an empty node for a name that is unknown.
func nodeNamed(nodes []client.Node, name string) (h client.Node) {
	if at := slices.IndexFunc(nodes, func(h client.Node) bool { return h.Name == name }); at >= 0 {
		h = nodes[at]
	}
	return h
}
