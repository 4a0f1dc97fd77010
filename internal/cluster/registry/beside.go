// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"slices"
	"time"

	"tandem/client"
)

// Some state of a VM is kept in records beside the VM's own record. An older daemon would drop unknown fields when it rewrites
// the VM's record, but it leaves these records alone. It also leaves them behind when it deletes the VM. So each has the
// field Made, which shows whether it belongs to the VM that has the name now.

// Filling is the progress of a clone or a restore that copies data into a VM's disks.
type Filling struct {
	Made  time.Time `json:"made"`           // VM.Made
	From  string    `json:"from"`           // describes the source for people
	Node  string    `json:"node"`           // the host whose daemon copies the data
	Boot  string    `json:"boot"`           // Alive.Boot of that daemon; without a Task, a restart of the daemon ends the work
	Task  string    `json:"task,omitempty"` // the task whose progress this record shows; a task outlives the daemon
	Start bool      `json:"start,omitempty"`
	Size  uint64    `json:"size"` // bytes
	Done  uint64    `json:"done"`
	Over  string    `json:"over,omitempty"` // why the work was given up
	New   []string  `json:"new,omitempty"`  // the disks that were created with the VM, and are deleted with it after a failure

	// If the VM is started in the epoch after Epoch, it resumes from a snapshot on Node instead of booting.
	Resume string `json:"resume,omitempty"` // the snapshot's name
	Epoch  uint64 `json:"epoch,omitempty"`
	Whole  bool   `json:"whole,omitempty"` // the disks are complete; the record stays for that start, or to report a failure

	// The snapshot that is being read, which a schedule must not delete.
	Of       string `json:"of,omitempty"`
	Snapshot string `json:"snapshot,omitempty"`

	Intact  bool  `json:"intact,omitempty"`  // a restore has overwritten nothing, so the VM can start if it fails
	Stopped bool  `json:"stopped,omitempty"` // the restore has stopped the VM
	Ended   int64 `json:"ended,omitempty"`   // Unix time of the failure, or else of the last progress
}

// Schedule is a VM's schedule of automatic snapshots.
type Schedule struct {
	Made    time.Time `json:"made"`            // VM.Made
	Every   int64     `json:"every_seconds"`   // the time between two snapshots
	Keep    int       `json:"keep"`            // how many scheduled snapshots are kept; older ones are deleted
	Next    time.Time `json:"next"`            // when the next snapshot is due
	Taken   []string  `json:"taken,omitempty"` // the names of the scheduled snapshots, the oldest first
	Trouble string    `json:"trouble,omitempty"`
}

// Template marks a VM that others are cloned from, and that is not started.
type Template struct {
	Made time.Time `json:"made"` // VM.Made
}

// Beside holds the records that are kept beside the VMs' own records, by VM.
type Beside struct {
	Fillings  map[string]Filling
	Schedules map[string]Schedule
	Templates map[string]Template

	Verifications map[string]Verification
	Forks         map[string]Forks
	ArchiveChecks map[string]ArchiveCheck
	Proofs        map[string]Proof
	CheckSecrets  map[string]CheckSecrets
	AddressAgents map[string]AddressAgents
}

// Filling returns the clone or restore that keeps a VM from starting, because it is in progress or has left the disks incomplete. Otherwise it returns nil.
func (s *Snapshot) Filling(v client.VM) *Filling {
	if f := s.lastFilling(v); f != nil && !f.Whole && (f.Over == "" || !f.Intact) {
		return f
	}
	return nil
}

// FailedRestore returns a restore that has failed and left the VM's disks as they were, until the
// VM is next started, stopped or changed. Otherwise it returns nil.
func (s *Snapshot) FailedRestore(v client.VM) *Filling {
	if f := s.lastFilling(v); f != nil && f.Over != "" && f.Intact && v.Told <= f.Ended {
		return f
	}
	return nil
}

// lastFilling returns a VM's record, and marks it as given up if no daemon is working on it any more.
func (s *Snapshot) lastFilling(v client.VM) *Filling {
	f, exists := s.Fillings[v.Name]
	if !exists || !f.Made.Equal(v.Made) {
		return nil
	}
	if _, runs := s.Task(f.Task); runs {
		return &f
	}
	node, member := s.Node(f.Node)
	a, heard := s.Alive[f.Node]
	daemonGone := !member || node.Dead != "" || heard && a.Boot != f.Boot
	abandoned := f.Task != "" || daemonGone // a task has ended if it is not in the records
	if f.Over == "" && !f.Whole && abandoned {
		f.Over = "the daemon on " + f.Node + " stopped before it had finished"
	}
	return &f
}

// Resume returns the snapshot from which a VM resumes at its next start, and the host that has it. Both are empty if the VM
// boots instead. The snapshot counts only for the first start, because the disks no longer match it afterwards.
func (s *Snapshot) Resume(v client.VM) (name, node string) {
	f := s.Fillings[v.Name]
	if !f.Whole || !f.Made.Equal(v.Made) || f.Epoch != s.Claims[v.Name].Epoch {
		return "", ""
	}
	return f.Resume, f.Node
}

// ReadsSnapshot reports whether disks are being filled from a snapshot of a VM, or the VM is about to resume from it.
func (s *Snapshot) ReadsSnapshot(vm, name string) bool {
	return slices.ContainsFunc(s.VMs, func(v client.VM) bool {
		resume, _ := s.Resume(v)
		f := s.Filling(v)
		resumesFromIt := v.Name == vm && resume == name
		isFilledFromIt := f != nil && f.Of == vm && f.Snapshot == name
		return resumesFromIt || isFilledFromIt
	})
}

// Schedule returns a VM's schedule of snapshots, or nil if it has none.
func (s *Snapshot) Schedule(v client.VM) *Schedule {
	c, exists := s.Schedules[v.Name]
	if !exists || !c.Made.Equal(v.Made) {
		return nil
	}
	return &c
}

// Template reports whether a VM is a template.
func (s *Snapshot) Template(v client.VM) bool {
	t, exists := s.Templates[v.Name]
	return exists && t.Made.Equal(v.Made)
}
