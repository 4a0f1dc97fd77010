// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net/http"
	"path/filepath"
	"slices"

	"tandem/api"
	"tandem/host/snapshot"
	"tandem/registry"
)

// RestoreSnapshotRequest has a VM's disks hold what they held in a snapshot.
type RestoreSnapshotRequest struct {
	Stop  bool `json:"stop,omitempty"`  // pull the plug if it runs
	Start bool `json:"start,omitempty"` // afterwards, though it was off

	// Resume has the VM go on with what was running then: with the snapshot's memory, and no boot.
	Resume bool `json:"resume,omitempty"`
	// OtherDisks is needed if the snapshot has a disk that is no longer attached to the VM.
	OtherDisks OtherDisks `json:"other_disks,omitempty"`
}

// OtherDisks says what a restore does with a drive that no longer holds the snapshot's disk.
type OtherDisks string

// The choices of OtherDisks. Without one, the restore is refused.
const (
	KeepOtherDisks      OtherDisks = "keep"
	OverwriteOtherDisks OtherDisks = "overwrite"
)

// postRestoreSnapshot fills a VM's disks from a snapshot, on the host that has it. The VM boots from
// them, as after a power cut, or goes on from the snapshot's machine, which starts on that host.
func (n *Node) postRestoreSnapshot(r *http.Request) (any, error) {
	q, c, s, v, err := askedOf[RestoreSnapshotRequest](n, r)
	if err != nil {
		return nil, err
	}
	name := r.PathValue("snapshot")
	switch f := s.Filling(v); {
	case !slices.Contains([]OtherDisks{"", KeepOtherDisks, OverwriteOtherDisks}, q.OtherDisks):
		return nil, refuse("--other-disks %.20q: choose keep or overwrite", q.OtherDisks)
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
	f := filling{Of: v.Name, Snapshot: name, Start: runs || q.Start || q.Resume, Resume: q.Resume, OtherDisks: q.OtherDisks}
	for i, disk := range v.Spec.Disks {
		if sharesDisk(disk) {
			return nil, refuse("disk %d of %s is shared with other VMs, which would lose their data on it: detach it first", i, v.Name)
		}
		_, _, attached := v.DiskAt(i, snapshot.Time(name))
		allowed := attached || q.OtherDisks == OverwriteOtherDisks // an older daemon overwrites every slot that it is given
		if disk != registry.EmptyDrive && allowed && !readOnlyDisk(r.Context(), disk.Address()) {
			f.Slots = append(f.Slots, i)
		}
	}
	begun, err := n.askToFill(r.Context(), s, n.restoreHost(r.Context(), s, v, at), v.Name, f)
	if err != nil {
		return nil, err
	}
	n.asked(r, c, v.Name, s.Claims[v.Name].Epoch, "restore the snapshot %s", name)
	if begun.Stops {
		return v, nil
	}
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
