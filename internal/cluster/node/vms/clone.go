// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/disks"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/node/stores"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nbd"
	"tandem/internal/host/nic"
	"tandem/internal/host/site"
)

// Clone creates a copy of a VM, and begins to fill its disks.
func (cr *Creator) Clone(ctx context.Context, name string, q client.CloneRequest) (client.VM, error) {
	c, s, old, err := cr.records.LoadVM(ctx, name)
	if err != nil {
		return client.VM{}, err
	}
	if err := snapshots.CheckOwn(old, q.Snapshot); err != nil {
		return client.VM{}, err
	}
	if f := s.Filling(old); f != nil && q.Snapshot == "" {
		return client.VM{}, api.Refuse("the disks of %s are not completely written: wait, or see tandem info %s", old.Name, old.Name)
	}
	v := client.VM{Name: q.Name, Revision: 1, Asked: 1, FT: old.FT, Made: time.Now().UTC(), Spec: old.Spec}
	if q.FT != nil {
		v.FT = *q.FT
	}
	if err := checkGiven(q.Disks, q.Networks, *cmp.Or(q.Append, new("")), old.Spec); err != nil {
		return client.VM{}, err
	}
	warnings := specs.MakeSecond(&v, old.Name, q.Networks)
	if q.Append != nil {
		v.Spec.Append, warnings = *q.Append, nil
	}
	if err := cr.cache.CheckCommandLine(v.Spec, old.Spec); err != nil {
		return client.VM{}, err
	}
	warnings = append(warnings, specs.LostRoute(v, old.Spec)...)
	if len(q.Networks) == 0 && !s.Template(old) { // A template has no clients.
		warnings = append(warnings, specs.Unplug(&v, old.Name)...)
	}
	if v.FormerSnapshots, err = cr.catalog.Former(ctx, v.Name, ""); err != nil {
		return client.VM{}, err
	}
	slots, err := cloneDisks(ctx, &v.Spec, old.Name, q)
	if err == nil {
		specs.DropDrives(&v.Spec)
		err = specs.CheckStored(client.CreateRequest{Name: v.Name, Spec: v.Spec})
	}
	if err != nil {
		return client.VM{}, api.Fail(http.StatusBadRequest, err)
	}
	if err := observe.CheckFree(s, v.Name); err != nil {
		return client.VM{}, err
	}
	if err := checkRoom(s, v); err != nil && q.Start {
		return client.VM{}, err
	}
	if len(q.Networks) > 0 || specs.HasCard(v.Spec, nic.KindPrivate) {
		if err := specs.SettleCards(s, &v); err != nil {
			return client.VM{}, err
		}
		bridges, err := cr.finder.SurveyCards(ctx, s, v.Spec)
		if err != nil {
			return client.VM{}, err
		}
		warnings = append(warnings, bridges...)
	}
	host, f := cr.records.Self(), disks.Filling{Slots: slots, Of: old.Name, Snapshot: q.Snapshot, Empty: true, Start: q.Start}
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
		return client.VM{}, err
	}
	made, err := stores.MakeAll(ctx, v.Spec, slots)
	if err != nil {
		return client.VM{}, err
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
func checkGiven(disks []client.Disk, networks []string, commandLine string, original client.Spec) error {
	given := client.Spec{Disks: disks, Append: commandLine}
	if len(networks) > 0 {
		given.SetNetworks(networks)
	}
	if err := vmspec.CheckSize(given, original); err != nil {
		return api.Fail(http.StatusBadRequest, err)
	}
	return nil
}

// cloneDisks gives a clone disks of its own, and returns the slots that must be filled. It skips empty drives and read-only disks.
func cloneDisks(ctx context.Context, s *client.Spec, of string, q client.CloneRequest) (slots []int, err error) {
	sizes := s.Sizes
	s.Disks, s.Sizes = slices.Clone(s.Disks), make([]uint64, len(s.Disks))
	given := q.Disks
	for i, disk := range s.Disks {
		if disk.IsEmpty() {
			continue
		}
		address := disk.Address()
		switch {
		case site.IsReplicated(address):
			s.Sizes[i] = sizes[i]
		case nbd.IsURL(address):
			s.Sizes[i], err = stores.SizeAt(ctx, address)
		default:
			s.Sizes[i], err = stores.SizeOf(strings.TrimPrefix(address, "block:"))
		}
		if err != nil {
			return nil, err
		}
		if stores.ReadOnlyDisk(ctx, address) {
			continue
		}
		disk, _, _ = disk.CutOption("writers") // no other VM has the copy
		switch {
		case len(given) > 0 && given[0] == vmspec.Replicated:
			disk, given = client.Disk(site.NewReplicated()), given[1:]
		case len(given) > 0:
			if err := specs.CheckPlace(given[0]); err != nil {
				return nil, err
			}
			disk = disk.At(given[0].Address())
			if site.IsReplicated(address) {
				disk = given[0]
			}
			given = given[1:]
		case site.IsReplicated(address):
			disk = disk.At(site.NewReplicated())
		case !nbd.IsURL(address):
			return nil, fmt.Errorf("disk %d, %s, is a block device: use --disk to give the clone a replicated disk or an nbd:// disk instead", i, address)
		default:
			disk = disk.At(besideDisk(address, of, q.Name, len(slots)))
		}
		slots = append(slots, i)
		s.Disks[i] = disk.InPlaceOf(s.Disks[i])
	}
	if len(given) > 0 {
		return nil, fmt.Errorf("disk %s is one too many: the number of disks to clone from %s is %d", given[0], of, len(slots))
	}
	specs.NeedReplicated(s)
	return slots, nil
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
