// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"encoding/json"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"tandem/host/paths"
	"tandem/registry"
)

// The daemons probe the networks between them (host/paths). Each host publishes the results as checks, and a
// survey tells a broken link from a machine that is down.

// peersFile holds the addresses of the other hosts. A daemon that starts while the first network is down needs
// them to reach etcd.
const peersFile = "links.json"

// linkAddresses are where this host answers probes.
func (n *Node) linkAddresses(set *settings) paths.Host {
	first, err := netip.ParseAddr(set.Address)
	if err != nil {
		return nil
	}
	first = first.Unmap()
	port := uint16(set.Port + 2)
	list := paths.Host{netip.AddrPortFrom(first, port)}
	if second := n.opt.SecondAddress; second.IsValid() && second != first && second.Is4() == first.Is4() {
		list = append(list, netip.AddrPortFrom(second, port))
	}
	return list
}

// watchLinks probes the other hosts from the moment this one is in a cluster, until ctx ends.
func (n *Node) watchLinks(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	var watch *paths.Watch
	var name string
	var peers map[string]paths.Host
	path := filepath.Join(n.opt.State, peersFile)
	every(ctx, tick, func() {
		if watch == nil {
			var self paths.Host
			if name, self = n.linkIdentity(); self == nil {
				return
			}
			if b, err := os.ReadFile(path); err != nil || json.Unmarshal(b, &peers) != nil {
				peers = nil
			}
			watch = paths.New(self, n.opt.Log)
			watch.SetPeers(peers)
			wg.Go(func() { watch.Run(ctx) })
		}
		if v := n.health.view.Load(); v != nil && !maps.EqualFunc(peers, linkPeers(name, v.nodes), slices.Equal) {
			peers = linkPeers(name, v.nodes)
			watch.SetPeers(peers)
			if err := saveJSON(path, peers); err != nil {
				n.opt.Log.Warn("could not save the addresses of the other hosts", "err", err)
			}
		}
		for _, s := range watch.States() {
			n.health.note(subject(KindLink, linkName(name, s.Peer, s.Network)), troubleOf(s.Trouble, s.Trouble != nil), time.Now())
		}
	})
}

// linkIdentity returns this host's name and addresses, if it is in a cluster.
func (n *Node) linkIdentity() (name string, self paths.Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.set == nil {
		return "", nil
	}
	if self = n.linkAddresses(n.set); n.opt.SecondAddress.IsValid() && len(self) == 1 {
		n.opt.Log.Warn("--second-address is ignored: give another address of the same IP version as the first", "first", n.set.Address)
	}
	return n.set.Name, self
}

func linkPeers(self string, nodes []registry.Node) map[string]paths.Host {
	peers := map[string]paths.Host{}
	for _, h := range nodes {
		if h.Name != self && len(h.Links) > 0 {
			peers[h.Name] = h.Links
		}
	}
	return peers
}

func linkName(a, b string, network int) string {
	name := "between " + min(a, b) + " and " + max(a, b)
	if network == paths.Second {
		name += " on the second network"
	}
	return name
}

// linkSubjects are those of the checks that the hosts can make of each other.
func linkSubjects(nodes []registry.Node) (list []string) {
	eachPair(nodes, func(a, b registry.Node) {
		for network := range min(len(a.Links), len(b.Links)) {
			list = append(list, subject(KindLink, linkName(a.Name, b.Name, network)))
		}
	})
	return list
}

func eachPair(nodes []registry.Node, do func(a, b registry.Node)) {
	for i, a := range nodes {
		for _, b := range nodes[i+1:] {
			do(a, b)
		}
	}
}

// linksBetween returns the state of each network between two machines. A machine that is down answers on no
// network. So a silent link is down only if the other network works, or if both machines report the silence.
func (y survey) linksBetween(a, b registry.Node) (list []Component) {
	for network := range min(len(a.Links), len(b.Links)) {
		c := Component{Kind: KindLink, Name: linkName(a.Name, b.Name, network)}
		list = append(list, y.judge(c, c.Subject()))
	}
	anyUp := slices.ContainsFunc(list, func(c Component) bool { return c.State == Up })
	for at := range list {
		switch c := &list[at]; {
		case !c.Failed():
		case anyUp || c.State == Down && len(y.checks[c.Subject()]) > 1:
			c.State, c.Detail = Down, y.trouble(c.Subject())
		default:
			c.State, c.Since, c.Detail = Unknown, time.Time{}, ""
		}
	}
	return list
}

// links lists all links. Those worth showing are the ones that are down, and those of machines with two networks.
func (y survey) links() (all, shown []Component) {
	eachPair(y.nodes, func(a, b registry.Node) {
		list := y.linksBetween(a, b)
		if all = append(all, list...); len(list) > 1 || slices.ContainsFunc(list, Component.Failed) {
			shown = append(shown, list...)
		}
	})
	return all, shown
}

// brokenLinks lists the links from a VM's primary that are down. One that has a second network beside it is
// degraded for the VM. Links to hosts without a copy matter only while the VM lacks a backup.
func (y survey) brokenLinks(i *VMInfo) (broken []Component) {
	if !i.Power || !i.FT || i.Primary == nil {
		return nil
	}
	eachPair(y.nodes, func(a, b registry.Node) {
		if b.Name == i.Primary.Node {
			a, b = b, a
		}
		if a.Name != i.Primary.Node || b.Witness || i.Protected && !slices.Contains(i.hosts(), b.Name) {
			return
		}
		list := y.linksBetween(a, b)
		works := i.Protected || slices.ContainsFunc(list, func(c Component) bool { return c.State == Up })
		for _, c := range list {
			if c.State == Down {
				if works {
					c.State = Degraded
				}
				broken = append(broken, c)
			}
		}
	})
	return broken
}
