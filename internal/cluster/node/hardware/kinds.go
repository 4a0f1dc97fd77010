// SPDX-License-Identifier: Apache-2.0

package hardware

import (
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/host/control"
	"tandem/internal/host/volume"
)

// orderOf returns the order that makes the primary carry out a change, or nil if the kind of change is from a later release.
func orderOf(c client.HardwareChange) control.Order {
	switch c.Kind {
	case client.ChangeAttach:
		return control.AttachDisk{Slot: c.Slot, Disk: diskAfter(c)}
	case client.ChangeDetach:
		return control.DetachDisk{Slot: c.Slot}
	case client.ChangeResize:
		return control.ResizeDisk{Slot: c.Slot, Bytes: c.Bytes}
	case client.ChangeMemory:
		return control.SetMemory{Bytes: c.Bytes}
	case client.ChangeLink:
		return control.SetLink{Card: c.Slot, Down: c.Down}
	case client.ChangeDisc:
		if c.Sum == "" {
			return control.EjectDisc{Drive: c.Slot}
		}
		return control.InsertDisc{Drive: c.Slot, Disc: c.Sum}
	}
	return nil
}

// diskAfter returns what a drive holds after an attach or a detach, as the primary names it.
func diskAfter(c client.HardwareChange) string {
	if c.Kind != client.ChangeAttach {
		return ""
	}
	return volume.Parse(c.Disk).Address()
}

// apply puts a change into a VM's definition.
func apply(s *registry.Snapshot, v *registry.VM, c client.HardwareChange, now time.Time) {
	spec, disk := &v.Spec, volume.Parse(c.Disk)
	switch c.Kind {
	case client.ChangeAttach:
		spec.PutDisk(c.Slot, disk, c.Bytes)
		specs.ForgetDetached(v, disk.Address())
		v.NoteDiskChange(client.DiskChange{At: now, Slot: c.Slot, New: diskAfter(c), Returned: c.Returned})
	case client.ChangeDetach:
		if disk.IsReplicated() {
			v.Detached = append(slices.Clone(v.Detached), detached(s, *v, c))
		}
		spec.PutDisk(c.Slot, volume.Disk{}, 0)
		v.NoteDiskChange(client.DiskChange{At: now, Slot: c.Slot, Old: disk.Address()})
	case client.ChangeResize:
		if d := spec.Disk(c.Slot); d.Size != 0 { // Without a recorded size, the disk is measured at each start.
			spec.PutDisk(c.Slot, d, max(d.Size, c.Bytes))
		}
	case client.ChangeDisc:
		specs.PutDisc(spec, c.Slot, c.File, c.Sum)
	case client.ChangeLink:
		if spec.Cards = slices.Clone(spec.Cards); c.Slot < len(spec.Cards) {
			spec.Cards[c.Slot].Down = c.Down
		}
	case client.ChangeMemory:
		spec.Target = int64(c.Bytes)
	}
}

// currentHosts lists the hosts that have a current copy of the disk that a change names. No new backup is made while the change is pending.
func currentHosts(s *registry.Snapshot, v registry.VM, c client.HardwareChange) (hosts []string) {
	for _, h := range s.Nodes {
		if s.Storage[h.Name].VMs[v.Name].Current(s.Claims[v.Name], []string{volume.Parse(c.Disk).Address()}) {
			hosts = append(hosts, h.Name)
		}
	}
	return hosts
}

// holdersOf lists the hosts of a VM's primary, and of the backups whose tokens that primary has named. A backup whose
// disks were current may still lack flushes that were deferred, so only the primary can tell.
func holdersOf(s *registry.Snapshot, vm string, backups []string) (hosts []string) {
	for _, h := range s.Nodes {
		if c, has := s.Copies[vm][h.Name]; h.Name == s.Claims[vm].Node || has && slices.Contains(backups, c.Token) {
			hosts = append(hosts, h.Name)
		}
	}
	return hosts
}

// detached describes a replicated disk that is being detached. If the VM is off, the disk's marks show which hosts have a current copy.
func detached(s *registry.Snapshot, v registry.VM, c client.HardwareChange) client.DetachedDisk {
	d := client.DetachedDisk{Disk: volume.Parse(c.Disk).Address(), Size: v.Spec.Disks[c.Slot].Size, Hosts: c.Holders}
	if len(d.Hosts) == 0 {
		d.Hosts = currentHosts(s, v, c)
	}
	if len(d.Hosts) == 0 { // The host that owns the claim has not reported its copy yet.
		d.Hosts = append(d.Hosts, s.Claims[v.Name].Node)
	}
	return d
}
