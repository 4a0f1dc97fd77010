// SPDX-License-Identifier: Apache-2.0

package control

// Checkpoints counts those that a copy has taken as the primary.
type Checkpoints struct {
	CPUModel     string  `json:"cpu_model,omitempty"`    // of a guest on KVM
	Threads      int     `json:"vcpu_threads,omitempty"` // likewise
	Count        uint64  `json:"count"`
	Paused       float64 `json:"pause_seconds"`          // in sum
	Waited       float64 `json:"wait_seconds,omitempty"` // the part of that between the pauses
	LongestPause float64 `json:"longest_pause_seconds"`
	Rested       float64 `json:"link_wait_seconds,omitempty"` // that the guest stood still because the link was full
	LinkLimits   bool    `json:"link_limits,omitempty"`       // it has done so lately
	Compared     uint64  `json:"compared_pages"`
	Changed      uint64  `json:"changed_pages"`
	Bytes        uint64  `json:"bytes"`                  // compressed
	Swept        uint64  `json:"swept_pages,omitempty"`  // that the backups have compared
	WholeMemory  uint64  `json:"whole_memory,omitempty"` // those with a hash of all memory
}

// LinkLimits reports that the guest writes faster than the link carries its checkpoints.
func (s Status) LinkLimits() bool { return s.Checkpoints != nil && s.Checkpoints.LinkLimits }
