// SPDX-License-Identifier: Apache-2.0

package control

// Verification is a comparison of the copies of a VM's replicated disks that is in progress, or the last one.
type Verification struct {
	Number     uint64            `json:"number"` // counts those of this process
	Running    bool              `json:"running,omitempty"`
	Error      string            `json:"error,omitempty"` // why it was given up
	Done       uint64            `json:"done_bytes"`
	Total      uint64            `json:"total_bytes"`
	Copies     int               `json:"copies"`
	Repaired   map[string]uint64 `json:"repaired_sectors,omitempty"` // by the token of the copy
	Unresolved uint64            `json:"unresolved_sectors,omitempty"`
	FirstSlot  int               `json:"first_unresolved_slot,omitempty"`
	FirstByte  uint64            `json:"first_unresolved_byte,omitempty"`
	Lost       []Lost            `json:"lost,omitempty"`
}
