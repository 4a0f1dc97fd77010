// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"time"
)

// SideRecords are the records that belong to one VM but are stored apart from it, by the VM's name. They change often or hold
// secrets. Package etcd deletes them with their VM, and leaves out any that an earlier VM of the same name has left.
type SideRecords struct {
	Provisionings map[string]Provisioning
	Schedules     map[string]Schedule
	Templates     map[string]Template
	Verifications map[string]Verification
	Forks         map[string]Forks
	ArchiveChecks map[string]ArchiveCheck
	Proofs        map[string]Proof
	CheckSecrets  map[string]CheckSecrets
	AddressAgents map[string]AddressAgents
}

// Schedule is a VM's schedule of automatic snapshots.
type Schedule struct {
	Every   int64     `json:"every_seconds"`   // the time between two snapshots
	Keep    int       `json:"keep"`            // how many scheduled snapshots are kept; older ones are deleted
	Next    time.Time `json:"next"`            // when the next snapshot is due
	Taken   []string  `json:"taken,omitempty"` // the names of the scheduled snapshots, the oldest first
	Trouble string    `json:"trouble,omitempty"`
}

// Schedule returns a VM's schedule of snapshots, or nil if it has none.
func (s *Snapshot) Schedule(v VM) *Schedule {
	if r, exists := s.Schedules[v.Name]; exists {
		return &r
	}
	return nil
}

// Template marks a VM that others are cloned from, and that is not started.
type Template struct{}

// Template reports whether a VM is a template.
func (s *Snapshot) Template(v VM) bool {
	_, exists := s.Templates[v.Name]
	return exists
}
