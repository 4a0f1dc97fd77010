// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/disks"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/node/stores"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
	"tandem/internal/host/volume"
)

// Clone creates a copy of a VM, and begins to fill its disks.
func (cr *Creator) Clone(ctx context.Context, name string, q client.CloneRequest) (registry.VM, error) {
	c, s, old, err := cr.records.LoadVM(ctx, name)
	if err != nil {
		return registry.VM{}, err
	}
	if err := snapshots.CheckOwn(old, q.Snapshot); err != nil {
		return registry.VM{}, err
	}
	if f := s.Provisioning(old); f != nil && q.Snapshot == "" {
		return registry.VM{}, api.Refuse("the disks of %s are not completely written: wait, or see tandem info %s", old.Name, old.Name)
	}
	if err := observe.CheckArrived(s, old); err != nil && q.Snapshot == "" {
		return registry.VM{}, err
	}
	v := registry.VM{Name: q.Name, Revision: 1, Asked: 1, FT: old.FT, Made: time.Now().UTC(), Spec: old.Spec}
	if q.FT != nil {
		v.FT = *q.FT
	}
	if err := checkGiven(q.Disks, q.Networks, *cmp.Or(q.Append, new("")), old.Spec); err != nil {
		return registry.VM{}, err
	}
	warnings := specs.MakeSecond(&v, old.Name, q.Networks)
	if q.Append != nil {
		v.Spec.Append, warnings = *q.Append, nil
	}
	if err := cr.cache.CheckCommandLine(v.Spec, old.Spec); err != nil {
		return registry.VM{}, err
	}
	warnings = append(warnings, specs.LostRoute(v, old.Spec)...)
	if len(q.Networks) == 0 && !s.Template(old) { // A template has no clients.
		warnings = append(warnings, specs.Unplug(&v, old.Name)...)
	}
	if v.FormerSnapshots, err = cr.catalog.Former(ctx, v.Name, ""); err != nil {
		return registry.VM{}, err
	}
	slots, err := cloneDisks(ctx, &v.Spec, old.Name, q)
	if err == nil {
		v.Spec.DropDrives()
		err = specs.CheckStored(v.Name, v.Spec)
	}
	if err != nil {
		return registry.VM{}, api.Fail(http.StatusBadRequest, err)
	}
	if err := observe.CheckFree(s, v.Name); err != nil {
		return registry.VM{}, err
	}
	if err := checkRoom(s, v); err != nil && q.Start {
		return registry.VM{}, err
	}
	if len(q.Networks) > 0 || v.Spec.HasCard(nic.KindPrivate) {
		if err := specs.SettleCards(s, &v); err != nil {
			return registry.VM{}, err
		}
		bridges, err := cr.finder.SurveyCards(ctx, s, v.Spec)
		if err != nil {
			return registry.VM{}, err
		}
		warnings = append(warnings, bridges...)
	}
	host, f := cr.records.Self(), disks.Job{Slots: slots, Of: old.Name, Snapshot: q.Snapshot, Empty: true, Start: q.Start}
	runs := observe.IsThere(observe.InstanceOf(s, old).Primary)
	switch {
	case q.Snapshot != "":
		var at client.SnapshotInfo
		at, err = cr.catalog.FindSnapshot(ctx, old.Name, q.Snapshot)
		host = at.Host
	case !runs:
		host, err = cr.records.DiskHost(s, old)
	}
	if err != nil {
		return registry.VM{}, err
	}
	made, err := stores.MakeAll(ctx, v.Spec, slots)
	if err != nil {
		return registry.VM{}, err
	}
	enter := func(ctx context.Context) error { return cr.enter(ctx, c, s, v, "cloned from "+old.Name, warnings) }
	if q.Snapshot == "" && runs {
		err = cr.filler.CloneRunning(ctx, v, old, f, enter)
	} else {
		err = cr.filler.Begin(ctx, v, host, f, enter)
	}
	if err != nil {
		made.DropUnused(ctx, cr.records.Newest(), v)
	}
	return v, err
}

// checkGiven checks the size of the settings that a request gives a copy of a VM. The copy inherits the others, whatever their size.
func checkGiven(disks []client.Disk, networks []string, commandLine string, original vmspec.Spec) error {
	given := client.Spec{Disks: disks, Append: commandLine}
	if len(networks) > 0 {
		given.SetNetworks(networks)
	}
	if err := vmspec.CheckSize(given, original.Text()); err != nil {
		return api.Fail(http.StatusBadRequest, err)
	}
	return nil
}

// cloneDisks gives a clone disks of its own, and returns the slots that must be filled. It skips empty drives and read-only disks.
func cloneDisks(ctx context.Context, s *vmspec.Spec, of string, q client.CloneRequest) (slots []int, err error) {
	given := volume.ParseAll(q.Disks)
	for i, disk := range s.Disks {
		size, err := disk.Volume().Measure(ctx)
		if err != nil {
			return nil, err
		}
		if !disk.IsEmpty() && !stores.ReadOnlyDisk(ctx, disk) {
			if disk, err = cloneDisk(disk, given, besideDisk(disk.Address(), of, q.Name, len(slots))); err != nil {
				return nil, fmt.Errorf("disk %d: %w", i, err)
			}
			slots, given = append(slots, i), given[min(1, len(given)):]
		}
		s.PutDisk(i, disk, cmp.Or(size, s.Disks[i].Size))
	}
	if len(given) > 0 {
		return nil, fmt.Errorf("disk %s is one too many: the number of disks to clone from %s is %d", given[0], of, len(slots))
	}
	return slots, nil
}

// cloneDisk returns the clone's disk: the first of those that are given, or else one of the original's kind.
func cloneDisk(original volume.Disk, given []volume.Disk, beside string) (volume.Disk, error) {
	original = original.Without("writers") // no other VM has the copy
	switch {
	case len(given) > 0 && given[0].IsNew():
		return given[0].At(volume.NewReplicated()), nil
	case len(given) > 0 && original.IsReplicated():
		return given[0], specs.CheckPlace(given[0])
	case len(given) > 0:
		return original.At(given[0].Volume()), specs.CheckPlace(given[0])
	case original.IsReplicated():
		return original.At(volume.NewReplicated()), nil
	case original.InStore():
		return original.At(volume.Store{URL: beside}), nil
	}
	return original, fmt.Errorf("tandem can't create another disk like %s: use --disk to give the clone a replicated disk or an nbd:// disk instead", original.Address())
}

// besideDisk returns the address for a clone's disk, in the same store as the original. If web is cloned as shop, the export
// web-data becomes shop-data.
func besideDisk(disk, of, name string, number int) string {
	u, err := url.Parse(disk)
	if err != nil {
		return disk
	}
	export := strings.TrimPrefix(u.Path, "/")
	rest, named := strings.CutPrefix(export, of)
	switch {
	case named:
		export = name + rest
	case number == 0:
		export = name
	default:
		export = fmt.Sprintf("%s-%d", name, number)
	}
	u.Path = "/" + export
	return u.String()
}
