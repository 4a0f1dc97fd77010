// SPDX-License-Identifier: Apache-2.0

package registry

import "time"

// SnapshotMark says that a VM's snapshot is not to be kept: it was deleted, or it is only needed
// until a clone is made. The mark stays until every host has removed its copy, so a host that
// was down does not bring the snapshot back. It outlives the VM, as snapshots do.
type SnapshotMark struct {
	VM        string    `json:"vm"`
	Snapshot  string    `json:"snapshot"`
	Clone     string    `json:"clone,omitempty"`     // the VM whose disks are filled from the snapshot
	CloneMade time.Time `json:"clone_made,omitzero"` // VM.Made of the clone
	Removed   []string  `json:"removed,omitempty"`   // hosts that have no copy any more

	Revision int64 `json:"-"` // in which the record was written
}

// Deleted reports whether the marked snapshot is no longer needed. s must be newer than the mark.
func (s *Snapshot) Deleted(m SnapshotMark) bool {
	clone, exists := s.VM(m.Clone)
	if !exists || !clone.Made.Equal(m.CloneMade) {
		return true
	}
	f := s.Provisioning(clone)
	return f == nil || f.Over != ""
}
