// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/disks"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/volume"
)

// leftover is one host's copies of some disks that no VM keeps.
type leftover struct {
	host, vm string // vm is the former VM, whose directory has the files
	files    registry.DiskFiles
	current  bool // the files are current for the last claim of that VM
}

// adoption describes the leftover disks that a new VM takes over.
type adoption struct {
	leftover
	disks map[int]string // their old addresses, by slot
}

// planAdoption finds the existing replicated disks that a new VM names, and replaces them in its
// definition by new ones of the same size.
func (cr *Creator) planAdoption(ctx context.Context, spec *vmspec.Spec) (a adoption, err error) {
	addresses := spec.ReplicatedDisks()
	if len(addresses) == 0 {
		return a, nil
	}
	disks.AwaitClosed(ctx, cr.records, addresses...)
	_, s, err := cr.records.Load(ctx)
	if err != nil {
		return a, err
	}
	for _, disk := range addresses {
		if err := disks.CheckAdoptable(s, disk); err != nil {
			return a, err
		}
		if vm := cr.relay.MovingTo(ctx, s, disk); vm != "" {
			return a, api.Refuse("a disk of %s is being moved to %s: choose another disk", vm, disk)
		}
	}
	if a.leftover, err = newestLeftover(s, addresses); err != nil {
		return a, err
	}
	a.disks = map[int]string{}
	for slot, disk := range spec.Disks {
		if address := disk.Address(); slices.Contains(addresses, address) {
			a.disks[slot] = address
			spec.PutDisk(slot, disk.At(volume.Replicated{}), a.files.Disks[address].Size)
		}
	}
	return a, nil
}

// newestLeftover chooses the copies of some disks that a new VM gets. They must be complete, and all on one host.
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
		return leftover{}, api.Refuse("no host has a complete copy of %s: tandem disk list shows the disks", strings.Join(disks, " and "))
	}
	newest := slices.MaxFunc(list, leftover.compare)
	for _, l := range list {
		if _, up := s.Alive[l.host]; up && l.compare(newest) == 0 {
			return l, nil
		}
	}
	return leftover{}, api.Refuse("the newest copy of %s is on %s, which is down: bring that host back, or remove it from the cluster to use an older copy", disks[0], newest.host)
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

// addTo has the first job of a VM adopt the disks.
func (a adoption) addTo(f *disks.Job, v registry.VM) {
	f.Adopt = a.disks
	for _, slot := range slices.Sorted(maps.Keys(a.disks)) {
		f.Made = append(f.Made, v.Spec.Disks[slot].Address())
	}
}

// warnings tells the user which copy is adopted, unless that copy is known to be current.
func (a adoption) warnings() []string {
	if len(a.disks) == 0 || a.current {
		return nil
	}
	return []string{fmt.Sprintf("the newest copy that the cluster knows is adopted: it is on %s, and was last written at %s", a.host, a.files.Written.Local().Format(time.DateTime+" MST"))}
}
