// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/host/site"
)

// A new VM can adopt replicated disks that no VM keeps, such as those of a deleted VM. The host with the
// newest copy links its files under new addresses, and removes the old names once the VM exists. So a
// failed creation loses nothing, and older copies on other hosts are never mistaken for the new VM's.

// CheckAdoptable refuses a disk that a VM keeps, that is being deleted, or that is in use.
func CheckAdoptable(s *registry.Snapshot, disk string) error {
	for _, v := range s.VMs {
		switch {
		case !slices.Contains(specs.AllReplicated(v), disk):
		case v.Deleted:
			return api.Refuse("disk %s belongs to the VM %s, which is being deleted: try again in a moment", disk, v.Name)
		default:
			return api.Refuse("disk %s belongs to the VM %s: clone that VM, or delete it and keep its disks", disk, v.Name)
		}
	}
	if observe.IsArriving(s, disk) {
		return api.Refuse("disk %s is incomplete, because it had not arrived from its archive: restore its VM again", disk)
	}
	if _, discarded := s.Discards[disk]; discarded {
		return api.Refuse("disk %s is being deleted: write --disk replicated for a new one", disk)
	}
	return observe.CheckNotInUse(s, disk)
}

// closeTime is how long the hosts may take to report that they have closed a disk that was detached or moved.
const closeTime = 5 * time.Second

// AwaitClosed waits up to closeTime for those reports, so that a command can follow a detach or a move at once.
func AwaitClosed(ctx context.Context, rc *records.Records, disks ...string) {
	ctx, cancel := context.WithTimeout(ctx, closeTime)
	defer cancel()
	_ = tasks.Poll(ctx, func() (bool, error) { // The caller checks the disks itself, and reports any problem.
		_, s, err := rc.Load(ctx)
		if err != nil {
			return false, err
		}
		return !slices.ContainsFunc(disks, func(disk string) bool {
			_, inDrive := observe.UserOf(s, disk)
			return !inDrive && observe.CheckNotInUse(s, disk) != nil
		}), nil
	})
}

// leftoverDir finds the directory in which this host has a disk that no VM keeps.
func (sg *Storage) leftoverDir(s *registry.Snapshot, disk string) (site.DiskDir, error) {
	for vm, files := range s.Storage[sg.records.Self()].VMs {
		if files.HasAll([]string{disk}) {
			return sg.local.DiskDir(vm), CheckAdoptable(s, disk)
		}
	}
	return "", fmt.Errorf("%s no longer has a copy of %s", sg.records.Self(), disk)
}

// linkLeftover makes an unused disk's file a disk of a new VM, with a hard link.
func (sg *Storage) linkLeftover(old, vm, address string) error {
	dir, err := sg.leftoverDir(sg.records.Newest(), old)
	if err != nil {
		return err
	}
	path := sg.temporaryPath()
	defer os.Remove(path)
	// An earlier attempt may have given the file its second name.
	if err := cmp.Or(sg.local.MakeDiskDir(vm), sg.local.DiskDir(vm).Remove(address), os.Link(dir.Resolve(old), path)); err != nil {
		return err
	}
	if st, err := os.Lstat(path); err != nil || !st.Mode().IsRegular() || st.Sys().(*syscall.Stat_t).Nlink != 2 {
		return cmp.Or(err, fmt.Errorf("%s has another hard link, so another VM may be using it", dir.Resolve(old)))
	}
	if err := sg.local.Account.GiveOne(path); err != nil {
		return err
	}
	return sg.local.DiskDir(vm).Install(path, address)
}

// dropLeftovers removes the old names of the disks that a VM has adopted. If that fails, they stay as unused disks.
func (sg *Storage) dropLeftovers(ctx context.Context, v registry.VM, f Job) {
	if len(f.Adopt) == 0 {
		return
	}
	_, s, err := sg.records.Load(ctx)
	if err != nil {
		return
	}
	if now, exists := s.VM(v.Name); !exists || now.Deleted || !now.Is(v) || s.Provisioning(now) != nil {
		return
	}
	for _, old := range f.Adopt {
		if dir, err := sg.leftoverDir(s, old); err == nil {
			_ = dir.Remove(old)
		}
	}
}
