// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/core/world"
	"tandem/internal/host/volume"
)

// This file attaches replicated disks to a VM, detaches them, and deletes them.

// planReplicated completes the attachment of a new replicated disk, or of one that was detached.
func planReplicated(s *registry.Snapshot, v registry.VM, c client.HardwareChange, size uint64) (client.HardwareChange, error) {
	disk := volume.Parse(c.Disk)
	if disk.IsNew() {
		c.Disk, c.Bytes, c.New = disk.At(volume.NewReplicated()).Text(), size, true
		return c, specs.CheckReplicatedSize(size)
	}
	d, detached := specs.DetachedDisk(v, disk.Address())
	switch {
	case !detached:
		return c, api.Refuse("%s is not a disk that was detached from %s: tandem disk list shows detached disks, and replicated,size=50G creates a new one", c.Disk, v.Name)
	case s.Provisioning(v) != nil:
		return c, observe.CheckStartable(s, v)
	}
	c.Bytes, c.Returned = d.Size, true
	return c, nil
}

// prepareReplicated makes sure that the right host has the disk that is being attached. If the VM is off, that host's copies
// become the only current ones, because the other hosts lack the new disk.
func (fl *Filler) prepareReplicated(ctx context.Context, s *registry.Snapshot, v registry.VM, c client.HardwareChange, primary string) error {
	disk := volume.Parse(c.Disk).Address()
	d, _ := specs.DetachedDisk(v, disk)
	host, err := fl.attachHost(s, v, primary, d)
	if err != nil {
		return err
	}
	job := DiskJob{Adopt: primary == ""}
	if c.New && !slices.Contains(observe.HoldersOf(s, disk), host) {
		job.Create, job.Bytes = disk, c.Bytes
	}
	return fl.DiskJobAt(ctx, s, host, v.Name, job)
}

// attachHost returns the host on which the disk is added to the VM's other disks.
func (fl *Filler) attachHost(s *registry.Snapshot, v registry.VM, primary string, d client.DetachedDisk) (string, error) {
	var hosts []string
	switch {
	case primary != "":
		hosts = []string{primary}
	case len(v.Spec.ReplicatedDisks()) > 0:
		if hosts = observe.UpHosts(s, observe.CurrentHosts(s, v)); len(hosts) == 0 {
			return "", api.Refuse("%s: %s", v.Name, observe.WhereDisksAre(s, v))
		}
	case d.Hosts != nil:
		hosts = observe.UpHosts(s, d.Hosts)
	default:
		hosts = []string{fl.records.Self()}
		if fl.records.Settings().Witness {
			return "", api.Refuse("this is a witness, which stores no disks: run the command on a host that runs VMs")
		}
	}
	for _, h := range hosts {
		if d.Hosts == nil || slices.Contains(d.Hosts, h) && slices.Contains(observe.HoldersOf(s, d.Disk), h) {
			return h, nil
		}
	}
	if hosts = observe.DetachedHosts(s, d); len(hosts) == 0 { // A host in the record may have been removed, or replaced by an empty one.
		return "", api.Refuse("no host of the cluster has the current copy of %s, which was on %s: bring that host back with its disks, or restore a snapshot", d.Disk, strings.Join(d.Hosts, " and "))
	}
	return "", api.Refuse("the current copy of %s is on %s: start %s and migrate it there first", d.Disk, strings.Join(hosts, " and "), v.Name)
}

// checkDetach refuses to detach a replicated disk from a stopped VM while no copy of the disk is current. Nobody could choose
// a copy afterwards, so the disk could never be attached again. It allows the detachment if only dead hosts have the disk, or
// if the VM's disks are incomplete anyway.
func checkDetach(s *registry.Snapshot, v registry.VM, disk string) error {
	holders := observe.HoldersOf(s, disk)
	current := func(host string) bool { return s.Storage[host].VMs[v.Name].Current(s.Claims[v.Name], []string{disk}) }
	mayReturn := func(host string) bool { h, _ := s.Node(host); return h.Dead == "" }
	runs := observe.IsThere(observe.InstanceOf(s, v).Primary)
	onlyOnDeadHosts := !slices.ContainsFunc(holders, mayReturn)
	if runs || s.Provisioning(v) != nil || slices.ContainsFunc(holders, current) || onlyOnDeadHosts {
		return nil
	}
	return api.Refuse("%s could not be attached to %s again, because none of its copies is current: first choose a copy from 'tandem disk list' "+
		"with 'tandem start %s --from-stale HOST', or restore a snapshot", disk, v.Name, v.Name)
}

// Delete deletes all copies of a replicated disk that is in no drive.
func (dr *Drives) Delete(ctx context.Context, id string) (struct{}, error) {
	disk := world.ReplicatedPrefix + strings.TrimPrefix(id, world.ReplicatedPrefix)
	AwaitClosed(ctx, dr.records, disk)
	var held error // by the gate. Retry would repeat a dry run, whose answer is not a refusal.
	err := dr.records.Retry(ctx, func(c *etcd.Client, s *registry.Snapshot) error {
		if v, used := observe.UserOf(s, disk); used && !v.Deleted {
			return api.Refuse("%s is a disk of the VM %s: detach it first, or use tandem delete %s --delete-disks", disk, v.Name, v.Name)
		}
		if err := observe.CheckNotInUse(s, disk); err != nil {
			return err
		}
		if vm := dr.relay.MovingTo(ctx, s, disk); vm != "" {
			return api.Refuse("a disk of %s is being moved to %s: cancel that first with tandem disk move %s --cancel", vm, disk, vm)
		}
		var owners []registry.VM
		for _, v := range s.VMs {
			if _, has := specs.DetachedDisk(v, disk); has {
				if err := observe.CheckDeletable(v); err != nil {
					return err
				}
				owners = append(owners, v)
			}
		}
		if len(owners) == 0 && len(observe.HoldersOf(s, disk)) == 0 {
			return api.NotFound("replicated disk", id)
		}
		if held = api.Gate(ctx, LossOfDeletion(disk)...); held != nil {
			return nil
		}
		for _, v := range owners {
			specs.ForgetDetached(&v, disk)
			if err := c.SaveVM(ctx, s, v); err != nil {
				return err
			}
		}
		return Discard(ctx, c, s, disk)
	})
	return struct{}{}, cmp.Or(err, held)
}
