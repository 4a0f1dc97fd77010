// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"tandem/etcd"
	"tandem/registry"
)

// The disks of a running VM leave an evacuated host with its replicas. Those that no replica uses,
// of stopped VMs and templates and detached ones, are copied by the daemons. The evacuated host keeps
// its files, which remain current until the VM runs.

func evacuated(s *registry.Snapshot, host string) bool {
	h, _ := s.Node(host)
	return h.Evacuation != ""
}

// staying leaves out the hosts that are witnesses or are being evacuated.
func staying(s *registry.Snapshot, hosts []registry.Node) []registry.Node {
	return slices.DeleteFunc(slices.Clone(hosts), func(h registry.Node) bool { return h.Witness || evacuated(s, h.Name) })
}

// diskSet is what is copied in one piece: all attached replicated disks of a VM, or one detached disk.
type diskSet struct {
	From     string `json:"from"`               // the host that has a current copy
	Detached string `json:"detached,omitempty"` // its address; empty for the attached disks
}

// idle returns the disks of a set and the hosts with current copies, or no disks if a replica may write to them.
func (d diskSet) idle(s *registry.Snapshot, v registry.VM) (disks, hosts []string) {
	switch out, is := detachedDisk(v, d.Detached); {
	case v.Deleted:
	case is:
		disks, hosts = []string{out.Disk}, detachedHosts(s, out)
	case d.Detached == "" && s.Filling(v) == nil && hasEnded(s, v, d.From, ""):
		disks, hosts = replicatedDisks(v.Spec), currentHosts(s, v)
	}
	if !slices.Contains(hosts, d.From) {
		return nil, nil
	}
	return disks, hosts
}

// detachedHosts are the hosts that have a current copy of a detached disk.
func detachedHosts(s *registry.Snapshot, d registry.DetachedDisk) []string {
	return slices.DeleteFunc(holdersOf(s, d.Disk), func(host string) bool { return !slices.Contains(d.Hosts, host) })
}

// evacuator has other hosts fetch this host's idle disks while it is being evacuated.
type evacuator struct {
	*Node
	failed map[string]failedCopy // by VM and detached disk
}

type failedCopy struct {
	at  time.Time
	why string
}

func (e *evacuator) scan(ctx context.Context) error {
	if !evacuated(e.newest(), e.set.Name) {
		clear(e.failed)
		return nil
	}
	c, s, err := e.look(ctx)
	if err != nil {
		return err
	}
	for _, v := range s.VMs {
		e.copyOut(ctx, c, s, v, diskSet{From: e.set.Name})
		for _, d := range v.Detached {
			e.copyOut(ctx, c, s, v, diskSet{From: e.set.Name, Detached: d.Disk})
		}
	}
	return nil
}

// copyOut gives a set one more copy, unless the hosts that stay have as many as the VM needs to run.
func (e *evacuator) copyOut(ctx context.Context, c *etcd.Client, s *registry.Snapshot, v registry.VM, set diskSet) {
	disks, hosts := set.idle(s, v)
	key, want := v.Name+" "+set.Detached, 1
	if v.FT {
		want += max(v.Spec.Backups, 1)
	}
	peers := staying(s, e.peersUp(s))
	free := slices.DeleteFunc(slices.Clone(peers), func(h registry.Node) bool { return slices.Contains(hosts, h.Name) })
	if len(disks) == 0 || len(free) == 0 || len(peers)-len(free) >= want || time.Since(e.failed[key].at) < retryEvery {
		return
	}
	var reasons []string
	for _, peer := range bestForDisks(s, v, set.From, free) {
		err := e.askToFetchDisks(ctx, peer, v.Name, set)
		if err == nil {
			delete(e.failed, key)
			e.event(ctx, c, v.Name, "disks", s.Claims[v.Name].Epoch, "%s is being evacuated: %s now has a copy of %s", set.From, peer.Name, strings.Join(disks, " and "))
			return
		}
		reasons = append(reasons, fmt.Sprintf("%s: %v", peer.Name, err))
	}
	why := strings.Join(reasons, "; ")
	if e.failed[key].why == "" && ctx.Err() == nil {
		e.event(ctx, c, v.Name, "trouble", 0, "%s is being evacuated, but %s could not be copied: %s", set.From, strings.Join(disks, " and "), why)
	}
	e.failed[key] = failedCopy{time.Now(), why}
}

// bestForDisks is bestForCopy, but prefers the hosts that have the VM's labels, and then those with
// its attached disks, where a detached disk can be attached again.
func bestForDisks(s *registry.Snapshot, v registry.VM, from string, peers []registry.Node) []registry.Node {
	current := currentHosts(s, v)
	cost := func(h registry.Node) (sum int) {
		has := append(hostOf(h, s.Alive, hostSeen{}).Labels, replicatedLabel)
		if slices.ContainsFunc(desiredOf(v).Labels, func(label string) bool { return !slices.Contains(has, label) }) {
			sum += 2
		}
		if !slices.Contains(current, h.Name) {
			sum++
		}
		return sum
	}
	return slices.SortedStableFunc(slices.Values(bestForCopy(s, v.Name, from, peers)), func(a, b registry.Node) int { return cmp.Compare(cost(a), cost(b)) })
}

func (n *Node) askToFetchDisks(ctx context.Context, peer registry.Node, vm string, set diskSet) error {
	by := n.peerClient(peer, 0)
	defer by.CloseIdleConnections()
	err := n.askPeer(ctx, by, peer, "POST", "vms/"+url.PathEscape(vm)+"/fetch-disks", set, nil)
	if Missing(err) {
		return errors.New("it runs an older tandem: upgrade it")
	}
	return err
}
