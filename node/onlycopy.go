// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"tandem/registry"
)

// OnlyCopy is data that the cluster would lose with one host: no other host that is up has it.
type OnlyCopy struct {
	Kind CopyKind `json:"kind"`
	VM   string   `json:"vm,omitempty"`
	Name string   `json:"name,omitempty"` // the address of the disk, or the name of the snapshot
	// Stays says why an evacuation does not copy it to another host. It is empty if one does.
	Stays string `json:"stays,omitempty"`
}

// CopyKind says what an OnlyCopy is.
type CopyKind string

// The kinds of OnlyCopy.
const (
	AttachedDisk     CopyKind = "disk"
	DetachedDisk     CopyKind = "detached disk"
	UnusedDisk       CopyKind = "unused disk" // of a deleted VM, or left behind by a move
	StoredSnapshot   CopyKind = "snapshot"
	UnknownSnapshots CopyKind = "unknown snapshots" // of a silent host that has never reported any
)

func (c OnlyCopy) String() string {
	if c.Kind == UnknownSnapshots {
		return "any snapshots that it may have (its tandem was too old to report them)"
	}
	return fmt.Sprintf("the %s %s of %s", c.Kind, c.Name, c.VM)
}

// OnlyCopies lists the data that would be lost with a host.
func (c *Client) OnlyCopies(ctx context.Context, host string) (list []OnlyCopy, err error) {
	return list, c.call(ctx, "GET", "/nodes/"+url.PathEscape(host)+"/only-copies", nil, &list)
}

func (n *Node) getOnlyCopies(r *http.Request) (any, error) {
	marks, err := n.readMarks(r.Context(), "")
	if err != nil {
		return nil, err
	}
	h, known := marks.view.Node(r.PathValue("name"))
	if !known {
		return nil, missing("node", r.PathValue("name"))
	}
	return n.onlyCopies(r.Context(), marks, h)
}

// checkRemoval asks for a confirmation if data would be lost with a host.
func (n *Node) checkRemoval(ctx context.Context, host string) error {
	marks, err := n.readMarks(ctx, "")
	if err != nil {
		return err
	}
	h, known := marks.view.Node(host)
	if !known {
		return nil
	}
	list, err := n.onlyCopies(ctx, marks, h)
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
	return unconfirmed("removing %s would lose data that no other host that is up has: %s", host, strings.Join(names, ", "))
}

func (n *Node) onlyCopies(ctx context.Context, marks snapshotMarks, h registry.Node) ([]OnlyCopy, error) {
	list, s := []OnlyCopy{}, marks.view
	if h.Witness {
		return list, nil
	}
	reported, err := marks.client.Inventories(ctx)
	if err != nil {
		return nil, err
	}
	answered := map[string]registry.Inventory{}
	if answered[n.set.Name], err = n.inventory(); err != nil {
		return nil, err
	}
	for _, a := range askEach[registry.Inventory](ctx, n, s, "snapshots") {
		if a.err == nil {
			answered[a.peer.Name], reported[a.peer.Name] = a.value, a.value
		}
	}
	reported[n.set.Name] = answered[n.set.Name]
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
	for _, h := range staying(s, s.Nodes) {
		if _, up := s.Alive[h.Name]; up && h.Name != host {
			return ""
		}
	}
	return "every other host is down or evacuated"
}

// onlyDisks lists a host's copies of replicated disks that no other host that is up can replace.
func onlyDisks(s *registry.Snapshot, host string) (list []OnlyCopy) {
	dirs := s.Storage[host].VMs
	for _, vm := range slices.Sorted(maps.Keys(dirs)) {
		v, _ := s.VM(vm)
		for _, disk := range slices.Sorted(maps.Keys(dirs[vm].Disks)) {
			if _, discarded := s.Discards[disk]; discarded && !s.Kept(disk) {
				continue
			}
			c := OnlyCopy{VM: vm, Name: disk}
			var best []string // the hosts with the newest copy
			switch d, detached := detachedDisk(v, disk); {
			case !v.Keeps(disk):
				c.Kind, c.Stays, best = UnusedDisk, "no VM uses it; copy its file, or delete it with tandem disk delete", newestHolders(s, vm, disk)
			case detached:
				c.Kind, best = DetachedDisk, detachedHosts(s, d)
			default:
				c.Kind, best = AttachedDisk, currentHosts(s, v)
			}
			if len(best) == 0 {
				c.Stays, best = "no host has a current copy", newestHolders(s, vm, disk)
			}
			if slices.Contains(best, host) && !slices.ContainsFunc(upHosts(s, best), func(h string) bool { return h != host }) {
				list = append(list, c)
			}
		}
	}
	return list
}

// newestHolders are the hosts whose copies of a disk are from the latest epoch.
func newestHolders(s *registry.Snapshot, vm, disk string) (hosts []string) {
	var newest uint64
	for _, host := range holdersOf(s, disk) {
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

// onlySnapshots lists the snapshots that a host has last reported, and that no other host has answered with.
func onlySnapshots(marks snapshotMarks, host string, reported, answered map[string]registry.Inventory) (list []OnlyCopy) {
	has, known := reported[host]
	if !known && len(marks.view.Claims) > 0 { // A cluster that has never had a VM has no snapshots.
		return []OnlyCopy{{Kind: UnknownSnapshots, Stays: "upgrade " + host}}
	}
	for _, vm := range slices.Sorted(maps.Keys(has)) {
		for _, name := range has[vm] {
			deleted, temporary := marks.of(vm, name)
			only := !deleted && !temporary
			for other, theirs := range answered {
				only = only && (other == host || !theirs.Has(vm, name))
			}
			if only {
				list = append(list, OnlyCopy{Kind: StoredSnapshot, VM: vm, Name: name})
			}
		}
	}
	return list
}
