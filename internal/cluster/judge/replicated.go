// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/volume"
)

// usableCopies lists the hosts whose copy of the VM's replicated disks is usable.
func usableCopies(i *registry.VMInfo) (hosts []string) {
	for _, c := range i.DiskCopies {
		if c.Usable() {
			hosts = append(hosts, c.Host)
		}
	}
	return hosts
}

// replicatedDisk sets the state of a replicated disk from the states of its copies.
func replicatedDisk(c client.Component, i *registry.VMInfo) client.Component {
	usable := usableCopies(i)
	lost := slices.IndexFunc(i.DiskCopies, func(c client.DiskCopy) bool { return c.State == client.DiskCurrent && c.HostDown })
	switch {
	case len(usable) == 1 && i.FT && i.Power:
		c.State, c.Detail = client.Degraded, "only "+usable[0]+" has a current copy"
	case len(usable) > 0:
		c.State = client.Up
	case lost >= 0:
		c.State, c.Detail, c.Cause = client.Down, "the host of its current copy is down", client.Subject(client.KindHost, i.DiskCopies[lost].Host)
	}
	return c
}

// onlyCopy returns the single point of failure of a VM whose replicated disks are, or will be,
// current on one host only. It is temporary if the VM has FT and there is a host for a second copy.
func (sv Survey) onlyCopy(i *registry.VMInfo, startsOn string) (p client.SinglePoint, ok bool) {
	hosts := 0
	for _, h := range sv.nodes {
		if !h.Witness && sv.Node(h).State != client.Down {
			hosts++
		}
	}
	p = client.SinglePoint{Roles: []string{"the only current copy of its replicated disks"}, Temporary: i.FT && hosts > 1}
	switch usable := usableCopies(i); {
	case !slices.ContainsFunc(i.Spec.Disks, volume.Disk.IsReplicated), len(usable) > 1:
		return p, false
	case len(usable) == 1:
		p.Machine = usable[0]
	case i.Filling != nil:
		p.Machine = i.Filling.Node
	case len(i.DiskCopies) == 0 && len(HostsOfCopies(i)) == 0 && !p.Temporary: // it is about to be created
		p.Machine = cmp.Or(startsOn, "its host")
	}
	return p, p.Machine != ""
}
