// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
)

// The disks of a running VM leave an evacuated host with the VM's replicas. The daemons copy the idle disks: those of stopped VMs,
// those of templates, and detached disks. The evacuated host keeps its files, which remain current until the VM runs.

// diskSet names the disks that are copied together: all attached replicated disks of a VM, or one detached disk.
type diskSet struct {
	From     string `json:"from"`               // the host that has a current copy
	Detached string `json:"detached,omitempty"` // the address of the detached disk; empty for the attached disks
}

// idle returns the disks of a set and the hosts with current copies, or no disks if a replica may write to them.
func (d diskSet) idle(s *registry.Snapshot, v registry.VM) (disks, hosts []string) {
	switch detached, isDetached := specs.DetachedDisk(v, d.Detached); {
	case v.Deleted:
	case isDetached:
		disks, hosts = []string{detached.Disk}, observe.DetachedHosts(s, detached)
	case d.Detached == "" && s.Provisioning(v) == nil && observe.HasEnded(s, v, d.From, ""):
		disks, hosts = v.Spec.ReplicatedDisks(), observe.CurrentHosts(s, v)
	}
	if !slices.Contains(hosts, d.From) {
		return nil, nil
	}
	return disks, hosts
}

// evacuator has other hosts fetch this host's idle disks while it is being evacuated.
type evacuator struct {
	*Storage
	failed map[string]failedCopy // by VM and detached disk
}

type failedCopy struct {
	at  time.Time
	why string
}

// NewEvacuator returns the function that evacuates idle disks. One goroutine calls it again and again.
func (sg *Storage) NewEvacuator() func(context.Context) error {
	return (&evacuator{Storage: sg, failed: map[string]failedCopy{}}).scan
}

func (e *evacuator) scan(ctx context.Context) error {
	if !observe.Evacuated(e.records.Newest(), e.records.Self()) {
		clear(e.failed)
		return nil
	}
	c, s, err := e.records.Load(ctx)
	if err != nil {
		return err
	}
	for _, v := range s.VMs {
		e.copyOut(ctx, c, s, v, diskSet{From: e.records.Self()})
		for _, d := range v.Detached {
			e.copyOut(ctx, c, s, v, diskSet{From: e.records.Self(), Detached: d.Disk})
		}
	}
	return nil
}

// copyOut has one more host copy a set of disks, unless the hosts that stay already have as many copies as the VM needs.
func (e *evacuator) copyOut(ctx context.Context, c *etcd.Client, s *registry.Snapshot, v registry.VM, set diskSet) {
	disks, hosts := set.idle(s, v)
	key, want := v.Name+" "+set.Detached, 1
	if v.FT {
		want += max(v.Spec.Backups, 1)
	}
	peers := observe.Staying(s, e.records.PeersUp(s))
	lacking := slices.DeleteFunc(slices.Clone(peers), func(h client.Node) bool { return slices.Contains(hosts, h.Name) })
	hasEnough := len(peers)-len(lacking) >= want
	failedRecently := time.Since(e.failed[key].at) < snapshots.RetryEvery
	if len(disks) == 0 || len(lacking) == 0 || hasEnough || failedRecently {
		return
	}
	var reasons []string
	for _, peer := range bestForDisks(s, v, set.From, lacking) {
		err := e.askToFetchDisks(ctx, peer, v.Name, set)
		if err == nil {
			delete(e.failed, key)
			e.records.Event(ctx, c, v.Name, "disks", s.Claims[v.Name].Epoch, "%s is being evacuated: %s now has a copy of %s", set.From, peer.Name, strings.Join(disks, " and "))
			return
		}
		reasons = append(reasons, fmt.Sprintf("%s: %v", peer.Name, err))
	}
	why := strings.Join(reasons, "; ")
	if e.failed[key].why == "" && ctx.Err() == nil {
		e.records.Event(ctx, c, v.Name, "trouble", 0, "%s is being evacuated, but %s could not be copied: %s", set.From, strings.Join(disks, " and "), why)
	}
	e.failed[key] = failedCopy{time.Now(), why}
}

// bestForDisks sorts hosts like snapshots.BestForCopy, but prefers those that have what the VM needs. Next it prefers those that
// have the VM's attached disks, because only there can a detached disk be attached again.
func bestForDisks(s *registry.Snapshot, v registry.VM, from string, peers []client.Node) []client.Node {
	current := observe.CurrentHosts(s, v)
	cost := func(h client.Node) (sum int) {
		if len(observe.Lacks(s, v, h)) > 0 {
			sum += 2
		}
		if !slices.Contains(current, h.Name) {
			sum++
		}
		return sum
	}
	return slices.SortedStableFunc(slices.Values(snapshots.BestForCopy(s, v.Name, from, peers)), func(a, b client.Node) int { return cmp.Compare(cost(a), cost(b)) })
}

func (sg *Storage) askToFetchDisks(ctx context.Context, peer client.Node, vm string, set diskSet) error {
	return sg.peers.AskPeer(ctx, peer, 0, "POST", "vms/"+url.PathEscape(vm)+"/fetch-disks", set, nil)
}
