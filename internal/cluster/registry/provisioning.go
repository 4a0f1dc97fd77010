// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"slices"
	"time"
)

// Provisioning says that a VM's disks do not hold their data yet. It is stored before a create, a clone or a restore writes them. It
// outlives that task if the disks stay incomplete, or if the VM is to resume from a snapshot.
type Provisioning struct {
	Made time.Time `json:"made"` // VM.Made, for the host that undoes the task
	From string    `json:"from"` // describes the source for people
	Node string    `json:"node"` // the host whose daemon copies the data
	Task string    `json:"task,omitempty"`
	Over string    `json:"over,omitempty"` // why the work was given up
	New  []string  `json:"new,omitempty"`  // the disks that were created with the VM, and are deleted with it after a failure

	Size   uint64 `json:"size"`             // bytes
	Done   uint64 `json:"done"`             // bytes; the stored record counts only the phases that have ended
	Copies bool   `json:"copies,omitempty"` // the task's progress counts the bytes after those

	// If the VM is started in the epoch after Epoch, it resumes from a snapshot on Node instead of booting.
	Resume string `json:"resume,omitempty"` // the snapshot's name
	Epoch  uint64 `json:"epoch,omitempty"`
	Whole  bool   `json:"whole,omitempty"` // the disks are complete; the record stays for that start, or to report a failure

	// The snapshot that is being read, which a schedule must not delete.
	Of       string `json:"of,omitempty"`
	Snapshot string `json:"snapshot,omitempty"`

	Intact  bool  `json:"intact,omitempty"`  // a restore has overwritten nothing, so the VM can start if it fails
	Stopped bool  `json:"stopped,omitempty"` // the restore has stopped the VM
	Ended   int64 `json:"ended,omitempty"`   // Unix time of the failure, or else of the last phase
}

// Provisioning returns the clone or restore that keeps a VM from starting, because it is in progress or has left the disks incomplete. Otherwise it returns nil.
func (s *Snapshot) Provisioning(v VM) *Provisioning {
	if f := s.lastProvisioning(v); f != nil && !f.Whole && (f.Over == "" || !f.Intact) {
		return f
	}
	return nil
}

// FailedRestore returns a restore that has failed and left the VM's disks as they were, until the
// VM is next started, stopped or changed. Otherwise it returns nil.
func (s *Snapshot) FailedRestore(v VM) *Provisioning {
	if f := s.lastProvisioning(v); f != nil && f.Over != "" && f.Intact && v.Told <= f.Ended {
		return f
	}
	return nil
}

// lastProvisioning returns a VM's record with the progress of its task, or as given up if that task has ended too early.
func (s *Snapshot) lastProvisioning(v VM) *Provisioning {
	p, exists := s.Provisionings[v.Name]
	switch t, runs := s.Task(p.Task); {
	case !exists:
		return nil
	case runs && p.Copies:
		p.Done = min(p.Done+t.Done, p.Size)
	case !runs && p.Over == "" && !p.Whole:
		p.Over = "the daemon on " + p.Node + " stopped before it had finished"
	}
	return &p
}

// Resume returns the snapshot from which a VM resumes at its next start, and the host that has it. Both are empty if the VM
// boots instead. The snapshot counts only for the first start, because the disks no longer match it afterwards.
func (s *Snapshot) Resume(v VM) (name, node string) {
	f := s.Provisionings[v.Name]
	if !f.Whole || f.Epoch != s.Claims[v.Name].Epoch {
		return "", ""
	}
	return f.Resume, f.Node
}

// ReadsSnapshot reports whether disks are being filled from a snapshot of a VM, or the VM is about to resume from it.
func (s *Snapshot) ReadsSnapshot(vm, name string) bool {
	return slices.ContainsFunc(s.VMs, func(v VM) bool {
		resume, _ := s.Resume(v)
		f := s.Provisioning(v)
		resumesFromIt := v.Name == vm && resume == name
		isFilledFromIt := f != nil && f.Of == vm && f.Snapshot == name
		return resumesFromIt || isFilledFromIt
	})
}
