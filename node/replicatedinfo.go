// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"tandem/cluster"
	"tandem/host/site"
	"tandem/registry"
)

// DiskCopy is the state of one host's copies of a VM's replicated disks.
type DiskCopy struct {
	Host     string    `json:"host"`
	State    string    `json:"state"`
	HostDown bool      `json:"host_down,omitempty"`
	Done     uint64    `json:"done,omitempty"` // bytes, while synchronizing
	Total    uint64    `json:"total,omitempty"`
	Written  time.Time `json:"written,omitzero"` // the last write to a copy that is not in use
	Trouble  string    `json:"trouble,omitempty"`
}

// States of a DiskCopy.
const (
	DiskCurrent       = "current"       // it has every flushed write, and the VM may boot from it
	DiskFollowing     = "following"     // a backup writes to it, but flushes don't wait for that
	DiskSynchronizing = "synchronizing" // it is being brought up to date
	DiskStale         = "stale"         // it is whole, but lacks later writes
	DiskIncomplete    = "incomplete"    // its resynchronization was interrupted, or a disk is missing
)

// diskCopies describes each host's copies of a VM's replicated disks.
func diskCopies(s *registry.Snapshot, v registry.VM) (list []DiskCopy) {
	disks, cl, in := replicatedDisks(v.Spec), s.Claims[v.Name], instanceOf(s, v)
	if len(disks) == 0 {
		return nil
	}
	waits := !slices.ContainsFunc(v.Spec.Disks, func(d registry.Disk) bool { return d.Has(flushOne) })
	for _, h := range s.Nodes {
		files := s.Storage[h.Name].VMs[v.Name]
		_, up := s.Alive[h.Name]
		c := DiskCopy{Host: h.Name, State: DiskStale, HostDown: !up, Written: files.Written}
		if running := s.Copies[v.Name][h.Name]; running.Alive {
			c.Trouble = running.Trouble
		}
		backup := cluster.NoCopy
		if up {
			backup = in.BackupOn(h.Name)
		}
		switch primary := s.Copies[v.Name][cl.Node]; {
		case files.Current(cl, disks), h.Name == cl.Node && primary.Token == cl.Owner && primary.Alive, backup == cluster.Protected && waits:
			c.State = DiskCurrent // the report of the mark may follow in a moment
		case backup == cluster.Protected:
			c.State = DiskFollowing
		case backup == cluster.Cloning || backup == cluster.Syncing:
			c.State, c.Done, c.Total = DiskSynchronizing, primary.Resynced, primary.Resynced+primary.ResyncLeft
		case !slices.ContainsFunc(disks, func(d string) bool { return files.HasAll([]string{d}) }):
			continue
		case files.Incomplete || !files.HasAll(disks):
			c.State = DiskIncomplete
		}
		list = append(list, c)
	}
	return list
}

// addDiskCopies completes the description of a VM with its replicated disks.
func addDiskCopies(i *VMInfo, s *registry.Snapshot) {
	i.DiskCopies = diskCopies(s, i.VM)
	reachable := slices.ContainsFunc(i.DiskCopies, func(c DiskCopy) bool { return c.State == DiskCurrent && !c.HostDown })
	if len(replicatedDisks(i.Spec)) > 0 && !reachable && i.Filling == nil && i.Epoch > 0 && !i.Deleted {
		i.Detail = joined(i.Detail, whereDisksAre(s, i.VM))
	}
}

// ReplicatedFile is one host's copy of one replicated disk.
type ReplicatedFile struct {
	Disk string `json:"disk"`
	VM   string `json:"vm"`             // that has it, or had it
	Slot *int   `json:"slot,omitempty"` // if it is attached
	Host string `json:"host"`
	Path string `json:"path"`
	Size uint64 `json:"size"` // bytes
	Used uint64 `json:"used"`
	// State is that of a DiskCopy if the disk is attached. Otherwise it is detached, unused or deleting.
	State string `json:"state"`
}

// getDisks lists the copies of all replicated disks, including those that no VM uses.
func (n *Node) getDisks(r *http.Request) (any, error) {
	_, s, err := n.look(r.Context())
	if err != nil {
		return nil, err
	}
	list := []ReplicatedFile{}
	for _, h := range s.Nodes {
		st := s.Storage[h.Name]
		for vm, files := range st.VMs {
			for _, disk := range slices.Sorted(maps.Keys(files.Disks)) {
				f := ReplicatedFile{Disk: disk, VM: vm, Host: h.Name, Size: files.Disks[disk].Size, Used: files.Disks[disk].Used,
					Path: site.DiskDir(filepath.Join(st.Dir, vm)).Resolve(disk)}
				f.State, f.Slot = useOf(s, f)
				list = append(list, f)
			}
		}
	}
	slices.SortFunc(list, func(a, b ReplicatedFile) int {
		return cmp.Or(cmp.Compare(a.VM, b.VM), cmp.Compare(a.Disk, b.Disk), cmp.Compare(a.Host, b.Host))
	})
	return list, nil
}

func useOf(s *registry.Snapshot, f ReplicatedFile) (state string, slot *int) {
	if _, discarded := s.Discards[f.Disk]; discarded {
		return "deleting", nil
	}
	v, _ := s.VM(f.VM)
	if i := slices.IndexFunc(v.Spec.Disks, func(d registry.Disk) bool { return d.Address() == f.Disk }); i >= 0 {
		copies := diskCopies(s, v)
		return copies[slices.IndexFunc(copies, func(c DiskCopy) bool { return c.Host == f.Host })].State, &i
	}
	switch d, detached := detachedDisk(v, f.Disk); {
	case detached && slices.Contains(d.Hosts, f.Host):
		return "detached", nil
	case detached:
		return DiskStale, nil
	}
	return "unused", nil
}
