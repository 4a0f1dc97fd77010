// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"tandem/host/site"
	"tandem/registry"
)

// A new VM can adopt replicated disks that no VM keeps, such as those of a deleted VM. The host with the
// newest copy links its files under new addresses, and removes the old names once the VM exists. So a
// failed creation loses nothing, and older copies on other hosts are never mistaken for the new VM's.

// leftover is one host's copies of some disks that no VM keeps.
type leftover struct {
	host, vm string // vm names their directory
	files    registry.DiskFiles
	current  bool // by the last claim of that VM
}

// adoption is what a new VM adopts.
type adoption struct {
	leftover
	disks map[int]string // their old addresses, by slot
}

// planAdoption finds the existing replicated disks that a new VM names, and replaces them in its
// definition by new ones of the same size.
func (n *Node) planAdoption(ctx context.Context, spec *registry.Spec) (a adoption, err error) {
	if !slices.ContainsFunc(spec.Disks, hasReplicatedAddress) {
		return a, nil
	}
	_, s, err := n.look(ctx)
	if err != nil {
		return a, err
	}
	disks := replicatedDisks(*spec)
	for _, disk := range disks {
		if err := checkAdoptable(s, disk); err != nil {
			return a, err
		}
		if vm := n.movingTo(ctx, s, disk); vm != "" {
			return a, refuse("a disk of %s is being moved to %s: choose another disk", vm, disk)
		}
	}
	if a.leftover, err = newestLeftover(s, disks); err != nil {
		return a, err
	}
	a.disks, spec.Disks = map[int]string{}, slices.Clone(spec.Disks)
	for slot, disk := range spec.Disks {
		if site.IsReplicated(disk.Address()) {
			address := disk.Address()
			a.disks[slot], spec.Sizes[slot] = address, a.files.Disks[address].Size
			spec.Disks[slot] = disk.At(Replicated)
		}
	}
	return a, nil
}

func checkAdoptable(s *registry.Snapshot, disk string) error {
	for _, v := range s.VMs {
		switch {
		case !slices.Contains(allReplicated(v), disk):
		case v.Deleted:
			return refuse("disk %s belongs to the VM %s, which is being deleted: try again in a moment", disk, v.Name)
		default:
			return refuse("disk %s belongs to the VM %s: clone that VM, or delete it and keep its disks", disk, v.Name)
		}
	}
	if _, discarded := s.Discards[disk]; discarded {
		return refuse("disk %s is being deleted: write --disk replicated for a new one", disk)
	}
	return nil
}

// newestLeftover chooses the copies of some disks that a new VM gets. They must be whole, and on one host.
func newestLeftover(s *registry.Snapshot, disks []string) (leftover, error) {
	var list []leftover
	for _, h := range s.Nodes {
		vms := s.Storage[h.Name].VMs
		for _, vm := range slices.Sorted(maps.Keys(vms)) {
			if files := vms[vm]; files.HasAll(disks) && !files.Incomplete {
				list = append(list, leftover{h.Name, vm, files, files.Current(s.Claims[vm], disks)})
			}
		}
	}
	if len(list) == 0 {
		return leftover{}, refuse("no host has a complete copy of %s: tandem disk list shows the disks", strings.Join(disks, " and "))
	}
	newest := slices.MaxFunc(list, leftover.compare)
	for _, l := range list {
		if _, up := s.Alive[l.host]; up && l.compare(newest) == 0 {
			return l, nil
		}
	}
	return leftover{}, refuse("the newest copy of %s is on %s, which is down: bring that host back, or remove it from the cluster to use an older copy", disks[0], newest.host)
}

// compare orders copies by age, the newest last. Current copies are equally new.
func (l leftover) compare(other leftover) int {
	switch {
	case l.current && other.current:
		return 0
	case l.current:
		return 1
	case other.current:
		return -1
	}
	return cmp.Or(cmp.Compare(l.epoch(), other.epoch()), l.files.Written.Compare(other.files.Written))
}

func (l leftover) epoch() (newest uint64) {
	for _, c := range l.files.Claims {
		newest = max(newest, c.Epoch)
	}
	return newest
}

// without leaves the adopted slots out of a list.
func (a adoption) without(slots []int) []int {
	return slices.DeleteFunc(slices.Clone(slots), func(slot int) bool { return a.disks[slot] != "" })
}

// addTo has the first filling of a VM adopt the disks.
func (a adoption) addTo(f *filling, v registry.VM) {
	f.Adopt = a.disks
	for _, slot := range slices.Sorted(maps.Keys(a.disks)) {
		f.Made = append(f.Made, v.Spec.Disks[slot].Address())
	}
}

// warnings say which copy is adopted, unless it is known to be the last one.
func (a adoption) warnings() []string {
	if len(a.disks) == 0 || a.current {
		return nil
	}
	return []string{fmt.Sprintf("the newest copy that the cluster knows is adopted: it is on %s, and was last written at %s", a.host, a.files.Written.Local().Format(time.DateTime+" MST"))}
}

// leftoverDir finds the directory in which this host has a disk that no VM keeps.
func (n *Node) leftoverDir(s *registry.Snapshot, disk string) (site.DiskDir, error) {
	for vm, files := range s.Storage[n.set.Name].VMs {
		if files.HasAll([]string{disk}) {
			return n.diskDir(vm), checkAdoptable(s, disk)
		}
	}
	return "", fmt.Errorf("%s no longer has a copy of %s", n.set.Name, disk)
}

// linkLeftover gives the file of a disk that no VM keeps a second name, as a disk of a new VM.
func (n *Node) linkLeftover(old, vm, address string) error {
	dir, err := n.leftoverDir(n.newest(), old)
	if err != nil {
		return err
	}
	path, err := n.stageReplicated(vm, 0, nil) // for its name
	if err != nil {
		return err
	}
	defer os.Remove(path)
	if err := errors.Join(os.Remove(path), os.Link(dir.Resolve(old), path)); err != nil {
		return err
	}
	if st, err := os.Lstat(path); err != nil || !st.Mode().IsRegular() || st.Sys().(*syscall.Stat_t).Nlink != 2 {
		return cmp.Or(err, fmt.Errorf("%s has another hard link, so another VM may be using it", dir.Resolve(old)))
	}
	if err := n.account.giveOne(path); err != nil {
		return err
	}
	return n.diskDir(vm).Install(path, address)
}

// dropLeftovers removes the old names of the disks that a VM has adopted. If that fails, they stay as unused disks.
func (n *Node) dropLeftovers(ctx context.Context, v registry.VM, f filling) {
	if len(f.Adopt) == 0 {
		return
	}
	_, s, err := n.look(ctx)
	if err != nil {
		return
	}
	if now, exists := s.VM(v.Name); !exists || now.Deleted || !now.Made.Equal(v.Made) || s.Filling(now) != nil {
		return
	}
	for _, old := range f.Adopt {
		if dir, err := n.leftoverDir(s, old); err == nil {
			_ = dir.Remove(old)
		}
	}
}
