// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/paths"
	"tandem/internal/cluster/registry"
)

// The daemons probe the networks between them (cluster/paths). Each host publishes the results as checks, and a
// survey distinguishes a broken link from a machine that is down.

// LinkName names one of the networks between two machines.
func LinkName(a, b string, network int) string {
	name := "between " + min(a, b) + " and " + max(a, b)
	if network == paths.Second {
		name += " on the second network"
	}
	return name
}

// LinkSubjects returns the subjects of the checks that the hosts can make of each other.
func LinkSubjects(nodes []client.Node) (list []string) {
	eachPair(nodes, func(a, b client.Node) {
		for network := range min(len(a.Links), len(b.Links)) {
			list = append(list, client.Subject(client.KindLink, LinkName(a.Name, b.Name, network)))
		}
	})
	return list
}

func eachPair(nodes []client.Node, do func(a, b client.Node)) {
	for i, a := range nodes {
		for _, b := range nodes[i+1:] {
			do(a, b)
		}
	}
}

// LinksBetween returns the state of each network between two machines. A machine that is down answers on no
// network. So a silent link is down only if the other network works, or if both machines report the silence.
func (sv Survey) LinksBetween(a, b client.Node) (list []client.Component) {
	for network := range min(len(a.Links), len(b.Links)) {
		c := client.Component{Kind: client.KindLink, Name: LinkName(a.Name, b.Name, network)}
		list = append(list, sv.withState(c, c.Subject()))
	}
	anyUp := slices.ContainsFunc(list, func(c client.Component) bool { return c.State == client.Up })
	for at := range list {
		switch c := &list[at]; {
		case !c.Failed():
		case anyUp || c.State == client.Down && len(sv.checks[c.Subject()]) > 1:
			c.State, c.Detail = client.Down, sv.trouble(c.Subject())
		default:
			c.State, c.Since, c.Detail = client.Unknown, time.Time{}, ""
		}
	}
	return list
}

// links lists all links. shown has only the links that are down, and the links of machines with two networks.
func (sv Survey) links() (all, shown []client.Component) {
	eachPair(sv.nodes, func(a, b client.Node) {
		list := sv.LinksBetween(a, b)
		all = append(all, list...)
		if len(list) > 1 || slices.ContainsFunc(list, client.Component.Failed) {
			shown = append(shown, list...)
		}
	})
	return all, shown
}

// lossRule finds the links that lose packets. A link that nobody has measured, as after a daemon's restart, keeps its last state.
func (sv Survey) lossRule() (list []condition.Finding) {
	all, _ := sv.links()
	for _, c := range all {
		measured, lossy := false, false
		for _, report := range sv.reports {
			loses, knows := report.Lossy[c.Name]
			measured, lossy = measured || knows, lossy || loses
		}
		if lossy || !measured && sv.hadCondition(condition.LinkLossy, c.Name) {
			list = append(list, condition.Finding{Kind: condition.LinkLossy, Subject: c.Name, Summary: "the link " + c.Name + " loses packets"})
		}
	}
	return list
}

// tunnelRule finds the servers that reach each other, but can't pass the packets of routed guests.
func (sv Survey) tunnelRule() (list []condition.Finding) {
	misses := func(a, b client.Node) bool {
		report := sv.reports[a.Name]
		return report != nil && slices.Contains(report.NoTunnel, b.Name)
	}
	eachPair(sv.nodes, func(a, b client.Node) {
		if between := "between " + a.Name + " and " + b.Name; misses(a, b) && misses(b, a) {
			list = append(list, condition.Finding{Kind: condition.NoTunnel, Subject: between, Summary: "there is no tunnel " + between})
		}
	})
	return list
}

// brokenLinks lists the links from a VM's primary that are down. If another network still works, the link is only
// degraded for the VM. Links to hosts without a copy matter only while the VM lacks a backup.
func (sv Survey) brokenLinks(i *registry.VMInfo, paired bool) (broken []client.Component) {
	if !i.Power || !i.FT || i.Primary == nil {
		return nil
	}
	eachPair(sv.nodes, func(a, b client.Node) {
		if b.Name == i.Primary.Node {
			a, b = b, a
		}
		matters := !b.Witness && (!paired || slices.Contains(HostsOfCopies(i), b.Name))
		if a.Name != i.Primary.Node || !matters {
			return
		}
		list := sv.LinksBetween(a, b)
		works := paired || slices.ContainsFunc(list, func(c client.Component) bool { return c.State == client.Up })
		for _, c := range list {
			if c.State == client.Down {
				if works {
					c.State = client.Degraded
				}
				broken = append(broken, c)
			}
		}
	})
	return broken
}
