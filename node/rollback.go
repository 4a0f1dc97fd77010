// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"
	"io/fs"
	"net/http"
	"path/filepath"

	"tandem/api"
	"tandem/host/snapshot"
	"tandem/machine/event"
	"tandem/registry"
)

// RestoreSnapshotRequest has a VM's disks hold what they held in a snapshot.
type RestoreSnapshotRequest struct {
	Stop  bool `json:"stop,omitempty"`  // pull the plug if it runs
	Start bool `json:"start,omitempty"` // afterwards, though it was off

	// Resume has the VM go on with what was running then: with the snapshot's memory, and no boot.
	Resume bool `json:"resume,omitempty"`
}

// postRestoreSnapshot fills a VM's disks from a snapshot, on the host that has it. The VM boots from
// them, as after a power cut, or goes on from the snapshot's machine, which starts on that host.
func (n *Node) postRestoreSnapshot(r *http.Request) (any, error) {
	q, c, s, v, err := askedOf[RestoreSnapshotRequest](n, r)
	if err != nil {
		return nil, err
	}
	name := r.PathValue("snapshot")
	switch f := s.Filling(v); {
	case v.Deleted:
		return nil, refuse("%s is being deleted", v.Name)
	case s.Template(v):
		return nil, unfit(s, v)
	case f != nil && f.Over == "":
		return nil, unfit(s, v)
	}
	at, err := n.findSnapshot(r.Context(), v.Name, name)
	if err != nil {
		return nil, err
	}
	runs := on(s, v)
	if runs && !q.Stop {
		return nil, api.Failf(http.StatusConflict, "%s is running, and everything that it has written since the snapshot would be lost: stop it first, or add --yes to have it stopped", v.Name)
	}
	f := filling{Of: v.Name, Snapshot: name, Start: runs || q.Start || q.Resume, Resume: q.Resume}
	for i, disk := range v.Spec.Disks {
		if sharesDisk(disk) {
			return nil, refuse("disk %d of %s is shared with other VMs, which would lose their data on it: detach it first", i, v.Name)
		}
		if disk != registry.EmptyDrive && !readOnlyDisk(r.Context(), addressOf(disk)) {
			f.Slots = append(f.Slots, i)
		}
	}
	if err := n.begin(r.Context(), s, n.restoreHost(r.Context(), s, v, at), v.Name, f); err != nil {
		return nil, err
	}
	n.asked(r, c, v.Name, s.Claims[v.Name].Epoch, "restore the snapshot %s", name)
	return n.change(r.Context(), v.Name, func(v *registry.VM) { v.Power = false })
}

// resumable refuses a snapshot without a machine.
func resumable(path string) error {
	m, err := snapshot.Open(path)
	if err != nil {
		return refuse("the snapshot %s cannot be resumed: %w", filepath.Base(path), err)
	}
	return m.Close()
}

// fits finds which disks of a VM a snapshot has, and refuses one that had others. A disk that the VM
// has got since stays as it is.
func (n *Node) fits(v registry.VM, f filling) (slots []int, err error) {
	path := filepath.Join(n.snapshotsOf(f.Of), f.Snapshot)
	for i, disk := range v.Spec.Disks {
		had, err := snapshot.OpenDisk(path, event.DeviceID(i))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		size := had.Size()
		had.Close()
		switch {
		case disk == registry.EmptyDrive:
			return nil, refuse("the snapshot has a disk of %d MiB in drive %d of %s, but that drive is now empty: attach a disk first with tandem disk attach", size>>20, i, v.Name)
		case i < len(v.Spec.Sizes) && v.Spec.Sizes[i] < size:
			return nil, refuse("disk %d of %s had %d MiB in the snapshot, but now has %d MiB: grow the disk first", i, v.Name, size>>20, v.Spec.Sizes[i]>>20)
		}
		for _, slot := range f.Slots {
			if slot == i {
				slots = append(slots, i)
			}
		}
	}
	if len(slots) == 0 {
		return nil, refuse("the snapshot %s has none of the disks of %s", f.Snapshot, v.Name)
	}
	return slots, nil
}
