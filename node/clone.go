// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"tandem/api"
	"tandem/etcd"
	"tandem/host/nbd"
	"tandem/host/site"
	"tandem/host/snapshot"
	"tandem/registry"
)

// CloneRequest makes a VM like another one, with disks of its own that hold the same. Its MAC addresses
// follow from its name.
type CloneRequest struct {
	Name     string          `json:"name"`               // of the new VM
	Disks    []registry.Disk `json:"disks,omitempty"`    // that it gets, in their order, to be made; default: in the same stores
	Snapshot string          `json:"snapshot,omitempty"` // of the VM, whose disks it gets; default: as they are now
	Start    bool            `json:"start,omitempty"`    // when its disks are whole
	FT       *bool           `json:"ft,omitempty"`       // default: as the VM
}

func (n *Node) postClone(r *http.Request) (any, error) {
	q, c, s, old, err := askedOf[CloneRequest](n, r)
	if err != nil {
		return nil, err
	}
	if f := s.Filling(old); f != nil && q.Snapshot == "" {
		return nil, refuse("the disks of %s are not completely written: wait, or see tandem info %s", old.Name, old.Name)
	}
	v := registry.VM{Name: q.Name, Revision: 1, Asked: 1, FT: old.FT, Made: time.Now().UTC(), Spec: old.Spec}
	v.Spec.UUID = ""
	if q.FT != nil {
		v.FT = *q.FT
	}
	renewCards(&v)
	slots, err := cloneDisks(r.Context(), &v.Spec, old.Name, q)
	if err == nil {
		err = check(CreateRequest{Name: v.Name, Spec: v.Spec})
	}
	if err != nil {
		return nil, api.Fail(http.StatusBadRequest, err)
	}
	if err := s.Free(v.Name); err != nil {
		return nil, api.Fail(http.StatusConflict, err)
	}
	host, f := n.set.Name, filling{Slots: slots, Of: old.Name, Snapshot: q.Snapshot, Empty: true, Start: q.Start}
	runs := there(instanceOf(s, old).Primary)
	switch {
	case q.Snapshot != "":
		var at SnapshotInfo
		at, err = n.findSnapshot(r.Context(), old.Name, q.Snapshot)
		host = at.Host
	case !runs:
		host, err = n.diskHost(s, old)
	}
	if err != nil {
		return nil, err
	}
	made, err := makeAll(r.Context(), v.Spec, slots)
	if err != nil {
		return nil, err
	}
	if err := n.enroll(r.Context(), c, s, v); err != nil {
		made.drop()
		return nil, err
	}
	n.asked(r, c, v.Name, 0, "cloned from %s", old.Name)
	if q.Snapshot == "" && runs {
		err = n.cloneRunning(r.Context(), c, s, v, old, f)
	} else {
		err = n.begin(r.Context(), s, host, v.Name, f)
	}
	if err != nil {
		n.unmake(r.Context(), v, f.new(v), err)
	}
	return v, err
}

// cloneDisks gives a clone disks of its own, and returns the slots of those that are to be filled:
// all but drives, and what nobody writes to, or several VMs do on purpose.
func cloneDisks(ctx context.Context, s *registry.Spec, of string, q CloneRequest) (slots []int, err error) {
	sizes := s.Sizes
	s.Disks, s.Sizes = slices.Clone(s.Disks), make([]uint64, len(s.Disks))
	given := q.Disks
	for i, disk := range s.Disks {
		if disk == registry.EmptyDrive {
			continue
		}
		address := disk.Address()
		switch {
		case site.IsReplicated(address):
			s.Sizes[i] = sizes[i]
		case nbd.IsURL(address):
			s.Sizes[i], err = sizeAt(ctx, address)
		default:
			s.Sizes[i], err = sizeOf(strings.TrimPrefix(address, "block:"))
		}
		if err != nil {
			return nil, err
		}
		if sharesDisk(disk) || readOnlyDisk(ctx, address) {
			continue
		}
		switch {
		case len(given) > 0 && given[0] == Replicated:
			disk, given = registry.Disk(site.NewReplicated()), given[1:]
		case len(given) > 0:
			if err := checkPlace(given[0]); err != nil {
				return nil, err
			}
			if disk = disk.At(given[0].Address()); site.IsReplicated(address) {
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
		s.Disks[i] = disk
	}
	if len(given) > 0 {
		return nil, fmt.Errorf("disk %s is one too many: the number of disks to clone from %s is %d", given[0], of, len(slots))
	}
	needReplicated(s)
	return slots, nil
}

// besideDisk is the address of a clone's disk in the store that the old one is in: web-data of web
// becomes shop-data of shop.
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

// makeAll makes the disks in some slots, none of which may be there.
func makeAll(ctx context.Context, s registry.Spec, slots []int) (made newDisks, err error) {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	for _, i := range slots {
		disk := s.Disks[i].Address()
		if site.IsReplicated(disk) { // the host that fills it makes it
			continue
		}
		if err := nbd.Make(ctx, disk, s.Sizes[i]); err != nil {
			made.drop()
			return newDisks{}, refuse("%w; choose another location with --disk", err)
		}
		made.slots, made.disks = append(made.slots, i), append(made.disks, disk)
	}
	return made, nil
}

// findSnapshot finds the host that has a whole snapshot.
func (n *Node) findSnapshot(ctx context.Context, vm, name string) (SnapshotInfo, error) {
	list, err := n.allSnapshots(ctx, vm)
	if err != nil {
		return SnapshotInfo{}, err
	}
	i := slices.IndexFunc(list, func(s SnapshotInfo) bool { return s.Name == name && s.State == SnapshotWhole })
	if i < 0 {
		return SnapshotInfo{}, missing("snapshot "+name+" of", vm)
	}
	return list[i], nil
}

// cloneRunning has a snapshot taken of a VM that runs, from which the clone's disks are filled: so
// they are all of one moment.
func (n *Node) cloneRunning(ctx context.Context, c *etcd.Client, s *registry.Snapshot, v, old registry.VM, f filling) error {
	now := registry.Filling{Made: v.Made, From: "the disks of " + old.Name, Node: n.set.Name, Boot: n.boot, Start: f.Start, New: f.new(v)}
	for _, i := range f.Slots {
		now.Size += v.Spec.Sizes[i]
	}
	if err := c.SaveFilling(ctx, s, v.Name, &now); err != nil {
		return err
	}
	return n.later(ctx, func(ctx context.Context) {
		at, err := n.snapshotForClone(ctx, old.Name, v, now)
		if err == nil {
			f.Snapshot, f.Drop = at.Name, true
			if _, s, err = n.look(ctx); err == nil {
				err = n.begin(ctx, s, at.Host, v.Name, f)
			}
			if err != nil {
				err = errors.Join(err, n.dropSnapshot(ctx, old.Name, at))
			}
		}
		if err != nil {
			n.filled(ctx, v, now, err)
		}
	})
}

// keepTime is how long no host may know of a snapshot that was asked for.
const keepTime = time.Minute

// takeSnapshot takes the snapshot with a number of a running VM, and waits until it is whole.
func (n *Node) takeSnapshot(ctx context.Context, vm string, number uint64, progress func(snapshot.Progress)) (SnapshotInfo, error) {
	if _, _, err := n.orderOf(ctx, vm, order{name: "snapshot", bytes: number}); err != nil {
		return SnapshotInfo{}, err
	}
	name := snapshot.Name(number)
	for known := time.Now(); time.Since(known) < keepTime; {
		list, _ := n.allSnapshots(ctx, vm)
		for _, s := range list {
			switch {
			case s.Name != name:
				continue
			case s.State == SnapshotWhole:
				return s, nil
			case s.State == SnapshotFailed:
				return s, fmt.Errorf("the snapshot failed: %s", s.Error)
			}
			known = time.Now()
			progress(s.Progress)
		}
		select {
		case <-ctx.Done():
			return SnapshotInfo{}, context.Cause(ctx)
		case <-time.After(tick):
		}
	}
	return SnapshotInfo{}, errors.New("the copy that was taking the snapshot was lost: try again")
}
