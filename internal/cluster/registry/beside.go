// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"slices"
	"time"

	"tandem/client"
)

// Of a VM there are records beside its own: a node of an older version writes a VM again without
// the fields that it doesn't know, and leaves these alone. It leaves them behind, too, as it deletes
// the VM: Made tells whether they are of the one that there is now.

// Filling is how the disks of a VM get what they shall hold.
type Filling struct {
	Made  time.Time `json:"made"`           // VM.Made
	From  string    `json:"from"`           // for people
	Node  string    `json:"node"`           // whose daemon does it
	Boot  string    `json:"boot"`           // Alive.Boot of that: another one knows nothing of it
	Task  string    `json:"task,omitempty"` // of which this is a view; it outlives the daemon
	Start bool      `json:"start,omitempty"`
	Size  uint64    `json:"size"` // bytes
	Done  uint64    `json:"done"`
	Over  string    `json:"over,omitempty"` // why it was given up: the disks are not whole
	New   []string  `json:"new,omitempty"`  // disks that were made with the VM, and go with it then

	// The VM goes on from a snapshot that the node has, not from a boot, if it is started in the epoch after this one.
	Resume string `json:"resume,omitempty"` // its name
	Epoch  uint64 `json:"epoch,omitempty"`
	Whole  bool   `json:"whole,omitempty"` // the disks are; the record is there for that start, or to report a failure

	// The snapshot that is being read, which a schedule must not delete.
	Of       string `json:"of,omitempty"`
	Snapshot string `json:"snapshot,omitempty"`

	Intact  bool  `json:"intact,omitempty"`  // a restore has overwritten nothing, so the VM can start if it fails
	Stopped bool  `json:"stopped,omitempty"` // the restore has stopped the VM
	Ended   int64 `json:"ended,omitempty"`   // Unix time of the failure, or else of the last progress
}

// Schedule has snapshots of a VM taken by themselves.
type Schedule struct {
	Made    time.Time `json:"made"`            // VM.Made
	Every   int64     `json:"every_seconds"`   // between two
	Keep    int       `json:"keep"`            // of these; older ones are deleted
	Next    time.Time `json:"next"`            // when the next one is due
	Taken   []string  `json:"taken,omitempty"` // names of those that it has, the oldest first
	Trouble string    `json:"trouble,omitempty"`
}

// Template marks a VM that others are cloned from, and that is not started.
type Template struct {
	Made time.Time `json:"made"` // VM.Made
}

// Beside are the records beside those of VMs, by VM.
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

// Filling returns how a VM's disks are being filled, nil if they are not.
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

func (s *Snapshot) lastFilling(v client.VM) *Filling {
	f, is := s.Fillings[v.Name]
	if !is || !f.Made.Equal(v.Made) {
		return nil
	}
	if _, runs := s.Task(f.Task); runs {
		return &f
	}
	node, member := s.Node(f.Node)
	a, heard := s.Alive[f.Node]
	if f.Over == "" && !f.Whole && (f.Task != "" || !member || node.Dead != "" || heard && a.Boot != f.Boot) {
		f.Over = "the daemon on " + f.Node + " stopped before it had finished"
	}
	return &f
}

// Resume returns the snapshot that a VM goes on from when it is started, and the node that has it; empty for none. Once
// it was started its disks hold something else.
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
		return v.Name == vm && resume == name || f != nil && f.Of == vm && f.Snapshot == name
	})
}

// Schedule returns when snapshots of a VM are taken, nil for never.
func (s *Snapshot) Schedule(v client.VM) *Schedule {
	c, is := s.Schedules[v.Name]
	if !is || !c.Made.Equal(v.Made) {
		return nil
	}
	return &c
}

// Template reports whether a VM is one that others are cloned from.
func (s *Snapshot) Template(v client.VM) bool {
	t, is := s.Templates[v.Name]
	return is && t.Made.Equal(v.Made)
}
