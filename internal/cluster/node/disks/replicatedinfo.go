// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"cmp"
	"context"
	"maps"
	"path/filepath"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/host/site"
	"tandem/internal/host/volume"
)

// List lists the copies of all replicated disks, including those that no VM uses.
func (sg *Storage) List(ctx context.Context) ([]client.ReplicatedFile, error) {
	_, s, err := sg.records.Load(ctx)
	if err != nil {
		return nil, err
	}
	list := []client.ReplicatedFile{}
	for _, h := range s.Nodes {
		st := s.Storage[h.Name]
		for vm, files := range st.VMs {
			for _, disk := range slices.Sorted(maps.Keys(files.Disks)) {
				f := client.ReplicatedFile{Disk: disk, VM: vm, Host: h.Name, Size: files.Disks[disk].Size, Used: files.Disks[disk].Used,
					Path: site.DiskDir(filepath.Join(st.Dir, vm)).Resolve(disk)}
				f.State, f.Slot = useOf(s, f)
				list = append(list, f)
			}
		}
	}
	slices.SortFunc(list, func(a, b client.ReplicatedFile) int {
		return cmp.Or(cmp.Compare(a.VM, b.VM), cmp.Compare(a.Disk, b.Disk), cmp.Compare(a.Host, b.Host))
	})
	return list, nil
}

func useOf(s *registry.Snapshot, f client.ReplicatedFile) (state string, slot *int) {
	if _, discarded := s.Discards[f.Disk]; discarded {
		return "deleting", nil
	}
	v, _ := s.VM(f.VM)
	if i := slices.IndexFunc(v.Spec.Disks, func(d volume.Disk) bool { return d.Address() == f.Disk }); i >= 0 {
		copies := observe.DiskCopies(s, v)
		return copies[slices.IndexFunc(copies, func(c client.DiskCopy) bool { return c.Host == f.Host })].State, &i
	}
	file := s.Storage[f.Host].VMs[f.VM].Disks[f.Disk]
	switch d, detached := specs.DetachedDisk(v, f.Disk); {
	case file.Open, slices.ContainsFunc(v.AllDisks(), func(d volume.Disk) bool { return d.Address() == f.Disk }):
		return "in use", nil
	case file.SetAside != "":
		return client.DiskSetAside, nil
	case detached && slices.Contains(d.Hosts, f.Host):
		return "detached", nil
	case detached:
		return client.DiskStale, nil
	}
	return "unused", nil
}
