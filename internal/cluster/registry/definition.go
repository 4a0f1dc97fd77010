// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"fmt"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
	"tandem/internal/host/volume"
	"tandem/internal/image"
)

// VM is a client.VM whose settings are parsed. Both have the same JSON.
type VM struct {
	client.VMRecord
	Spec vmspec.Spec `json:"spec"`
}

// ParseVM reads a VM as the API has it.
func ParseVM(v client.VM) VM { return VM{v.VMRecord, vmspec.Parse(v.Spec)} }

// ParseVMs reads several VMs.
func ParseVMs(list []client.VM) (vms []VM) {
	for _, v := range list {
		vms = append(vms, ParseVM(v))
	}
	return vms
}

// Text returns the VM as the API has it.
func (v VM) Text() client.VM { return client.VM{VMRecord: v.VMRecord, Spec: v.Spec.Text()} }

// VMInfo is a client.VMInfo whose settings are parsed. Both have the same JSON.
type VMInfo struct {
	VM
	client.VMStatus
}

// Text returns the VM and its status as the API has them.
func (i VMInfo) Text() client.VMInfo { return client.VMInfo{VM: i.VM.Text(), VMStatus: i.VMStatus} }

// Texts returns VMs and their status as the API has them.
func Texts(vms []VMInfo) (list []client.VMInfo) {
	for _, i := range vms {
		list = append(list, i.Text())
	}
	return list
}

// Off reports whether the VM has been stopped or has powered itself off, and its primary has ended.
func (i VMInfo) Off() bool { return i.IsOff(i.Power) }

// Is reports whether two records are of the same VM, and not of two that have had the same name.
func (v VM) Is(other VM) bool { return v.Name == other.Name && v.Made.Equal(other.Made) }

// Cards returns the VM's network cards, each with its MAC address.
func (v VM) Cards() []nic.Card { return nic.WithMACs(v.Spec.Cards, nic.MAC(v.Name, 0)) }

// IsTrial reports whether the VM only tries out another one's past, so that nobody needs to hear of its troubles. A backup, an archive
// or a check shows that somebody has come to depend on it.
func (v VM) IsTrial() bool {
	return v.Trial && !v.FT && !v.Spec.HasCheck() && v.Spec.Archive().Name == ""
}

// WithUUID returns the VM's settings with the UUID that its guest sees. A clone is made at another time, so it gets another one.
func (v VM) WithUUID() vmspec.Spec {
	if v.Spec.Arch == string(image.AMD64) {
		v.Spec.UUID = vmspec.UUID(v.Spec.PlainSettings, fmt.Sprint(v.Name, " ", v.Made.UnixNano())).String()
	}
	return v.Spec
}

// AllDisks lists the disks in the VM's drives, and one that is being attached, which its guest may have already.
func (v VM) AllDisks() []volume.Disk {
	if c, is := v.PendingChange(); is && c.Kind == client.ChangeAttach {
		return append(slices.Clone(v.Spec.Disks), volume.Parse(c.Disk))
	}
	return v.Spec.Disks
}

// Keeps reports whether a disk, attached or detached, belongs to the VM, and the VM is not being deleted.
func (v VM) Keeps(disk string) bool {
	attached := slices.ContainsFunc(v.AllDisks(), func(d volume.Disk) bool { return d.Address() == disk })
	return !v.Deleted && (attached || slices.ContainsFunc(v.Detached, func(d client.DetachedDisk) bool { return d.Disk == disk }))
}
