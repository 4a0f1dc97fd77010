// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"maps"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
)

// ArrivalOf describes the disks of a restored VM that are still being fetched from the archive, or returns nil. A copy that a
// later restore has made stale does not count.
func ArrivalOf(s *registry.Snapshot, v registry.VM) *client.DiskArrival {
	disks, current := v.Spec.ReplicatedDisks(), CurrentHosts(s, v)
	if len(current) == 0 { // the report of a new claim's mark may follow in a moment
		current = []string{s.Claims[v.Name].Node}
	}
	for _, host := range current {
		if files := s.Storage[host].VMs[v.Name]; slices.ContainsFunc(disks, func(d string) bool { return files.Disks[d].Arriving }) {
			report, used := s.Alive[host].Arrivals[v.Name], files.Used(disks)
			return &client.DiskArrival{Archive: report.Archive, Host: host, Trouble: report.Trouble, Done: used, Total: max(report.Data, used)}
		}
	}
	return nil
}

// CheckArrived refuses what needs all of a VM's data on its disks.
func CheckArrived(s *registry.Snapshot, v registry.VM) error {
	if ArrivalOf(s, v) == nil {
		return nil
	}
	return api.Refuse("the disks of %s are still arriving from its archive: let it run, and try again when tandem info %[1]s no longer shows that", v.Name)
}

// IsArriving reports whether some copy of a replicated disk lacks data that is in an archive.
func IsArriving(s *registry.Snapshot, disk string) bool {
	for _, st := range s.Storage {
		for _, files := range st.VMs {
			if files.Disks[disk].Arriving {
				return true
			}
		}
	}
	return false
}

// ArrivingFrom returns a VM with a disk that may still need an archive, or "". A host that is down does not say which archive it needs.
func ArrivingFrom(s *registry.Snapshot, archive string) string {
	for _, h := range s.Nodes {
		for _, vm := range slices.Sorted(maps.Keys(s.Storage[h.Name].VMs)) {
			report, known := s.Alive[h.Name].Arrivals[vm]
			disks := slices.Collect(maps.Values(s.Storage[h.Name].VMs[vm].Disks))
			if report.Archive == archive || !known && slices.ContainsFunc(disks, func(d registry.DiskFile) bool { return d.Arriving }) {
				return vm
			}
		}
	}
	return ""
}
