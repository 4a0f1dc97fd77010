// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"slices"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/host/volume"
)

// DamageOf returns the damage that hosts and stores have found in a VM's snapshots, idle disks and disks on stores.
func DamageOf(s *registry.Snapshot, v registry.VM) []client.Damage {
	return slices.DeleteFunc(reportedDamage(s), func(d client.Damage) bool { return !isOf(v, d) })
}

// LeftoverDamage returns the damage in data that no VM has.
func LeftoverDamage(s *registry.Snapshot) []client.Damage {
	return slices.DeleteFunc(reportedDamage(s), func(d client.Damage) bool {
		return slices.ContainsFunc(s.VMs, func(v registry.VM) bool { return isOf(v, d) })
	})
}

func reportedDamage(s *registry.Snapshot) (list []client.Damage) {
	for _, h := range s.Nodes {
		list = append(list, s.Storage[h.Name].Damage...)
		if report := s.Alive[h.Name].Health; report != nil {
			list = append(list, report.Damage...)
		}
	}
	return list
}

// isOf reports whether damage is in a VM's data.
func isOf(v registry.VM, d client.Damage) bool {
	return d.VM == v.Name || d.Kind == client.StoreData && slices.ContainsFunc(v.Spec.Disks, func(disk volume.Disk) bool {
		store, export, _ := specs.StoreOf(disk)
		return store == d.Where && export == d.Name
	})
}
