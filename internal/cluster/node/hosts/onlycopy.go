// SPDX-License-Identifier: Apache-2.0

package hosts

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
)

// OnlyCopies lists the disks and snapshots that no other host that is up has.
func (hs *Hosts) OnlyCopies(ctx context.Context, name string) ([]client.OnlyCopy, error) {
	marks, err := hs.catalog.ReadMarks(ctx, "")
	if err != nil {
		return nil, err
	}
	h, known := marks.View.Node(name)
	if !known {
		return nil, api.NotFound("node", name)
	}
	return hs.onlyCopies(ctx, marks, h)
}

// checkRemoval asks for a confirmation if data would be lost with a host.
func (hs *Hosts) checkRemoval(ctx context.Context, host string) error {
	marks, err := hs.catalog.ReadMarks(ctx, "")
	if err != nil {
		return err
	}
	h, known := marks.View.Node(host)
	if !known {
		return nil
	}
	list, err := hs.onlyCopies(ctx, marks, h)
	if err != nil || len(list) == 0 {
		return err
	}
	const most = 20
	var names []string
	for _, c := range list[:min(most, len(list))] {
		names = append(names, c.String())
	}
	if len(list) > most {
		names = append(names, fmt.Sprintf("and %d more, which tandem cluster evacuate %s --dry-run lists", len(list)-most, host))
	}
	return client.AskForConfirmation("removing %s would lose data that no other host that is up has: %s", host, strings.Join(names, ", "))
}

func (hs *Hosts) onlyCopies(ctx context.Context, marks snapshots.SnapshotMarks, h client.Node) ([]client.OnlyCopy, error) {
	list, s := []client.OnlyCopy{}, marks.View
	if h.Witness {
		return list, nil
	}
	reported, err := marks.Client.Inventories(ctx)
	if err != nil {
		return nil, err
	}
	answered := map[string]registry.Inventory{}
	if answered[hs.records.Self()], err = hs.catalog.Inventory(); err != nil {
		return nil, err
	}
	for _, a := range peers.AskEach[registry.Inventory](ctx, hs.peers, s, "snapshots") {
		if a.Err == nil {
			answered[a.Peer.Name], reported[a.Peer.Name] = a.Value, a.Value
		}
	}
	reported[hs.records.Self()] = answered[hs.records.Self()]
	list = append(append(list, onlyDisks(s, h.Name)...), onlySnapshots(marks, h.Name, reported, answered)...)
	stays := whyAllStays(s, h.Name)
	for i := range list {
		list[i].Stays = cmp.Or(list[i].Stays, stays)
	}
	return list, nil
}

// whyAllStays says why no data can leave a host now; it is empty if data can.
func whyAllStays(s *registry.Snapshot, host string) string {
	if _, up := s.Alive[host]; !up {
		return host + " is down"
	}
	for _, h := range observe.Staying(s, s.Nodes) {
		if _, up := s.Alive[h.Name]; up && h.Name != host {
			return ""
		}
	}
	return "every other host is down or evacuated"
}

// onlyDisks lists a host's copies of replicated disks that no other host that is up can replace.
func onlyDisks(s *registry.Snapshot, host string) (list []client.OnlyCopy) {
	dirs := s.Storage[host].VMs
	for _, vm := range slices.Sorted(maps.Keys(dirs)) {
		v, _ := s.VM(vm)
		for _, disk := range slices.Sorted(maps.Keys(dirs[vm].Disks)) {
			if _, discarded := s.Discards[disk]; discarded && !s.Kept(disk) {
				continue
			}
			c := client.OnlyCopy{VM: vm, Name: disk}
			var best []string // the hosts with the newest copy
			switch d, detached := specs.DetachedDisk(v, disk); {
			case !v.Keeps(disk):
				c.Kind, c.Stays, best = client.UnusedDisk, "no VM uses it; copy its file, or delete it with tandem disk delete", newestHolders(s, vm, disk)
			case detached:
				c.Kind, best = client.DetachedCopy, observe.DetachedHosts(s, d)
			default:
				c.Kind, best = client.AttachedCopy, observe.CurrentHosts(s, v)
			}
			if len(best) == 0 {
				c.Stays, best = "no host has a current copy", newestHolders(s, vm, disk)
			}
			if slices.Contains(best, host) && !slices.ContainsFunc(observe.UpHosts(s, best), func(h string) bool { return h != host }) {
				list = append(list, c)
			}
		}
	}
	return list
}

// newestHolders are the hosts whose copies of a disk are from the latest epoch.
func newestHolders(s *registry.Snapshot, vm, disk string) (hosts []string) {
	var newest uint64
	for _, host := range observe.HoldersOf(s, disk) {
		var epoch uint64
		if claims := s.Storage[host].VMs[vm].Claims; len(claims) > 0 {
			epoch = claims[0].Epoch
		}
		if epoch > newest {
			newest, hosts = epoch, nil
		}
		if epoch == newest {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// onlySnapshots lists the snapshots that a host had in its last report, and that no other host which has just answered has.
func onlySnapshots(marks snapshots.SnapshotMarks, host string, reported, answered map[string]registry.Inventory) (list []client.OnlyCopy) {
	has, known := reported[host]
	if !known && len(marks.View.Claims) > 0 { // a cluster that has never had a VM has no snapshots
		return []client.OnlyCopy{{Kind: client.UnknownSnapshots, Stays: "upgrade " + host}}
	}
	for _, vm := range slices.Sorted(maps.Keys(has)) {
		for _, name := range has[vm] {
			deleted, temporary := marks.Of(vm, name)
			only := !deleted && !temporary
			for other, theirs := range answered {
				only = only && (other == host || !theirs.Has(vm, name))
			}
			if only {
				list = append(list, client.OnlyCopy{Kind: client.StoredSnapshot, VM: vm, Name: name})
			}
		}
	}
	return list
}
