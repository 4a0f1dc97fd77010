// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"net/http"
	"slices"
	"time"
)

// VerifyRun is one comparison of all copies. A sector has 512 bytes.
type VerifyRun struct {
	Owner   string    `json:"owner"`  // the token of the primary that does it
	Number  uint64    `json:"number"` // counts the runs of that primary
	Running bool      `json:"running,omitempty"`
	Ended   time.Time `json:"ended,omitzero"`
	Error   string    `json:"error,omitempty"` // why it was aborted
	Done    uint64    `json:"done"`            // bytes
	Total   uint64    `json:"total"`           // bytes
	Copies  int       `json:"copies"`

	Repaired   map[string]uint64 `json:"repaired_sectors,omitempty"`   // by host
	Unresolved uint64            `json:"unresolved_sectors,omitempty"` // damaged or different, and not repaired
	FirstSlot  int               `json:"first_unresolved_slot,omitempty"`
	FirstByte  uint64            `json:"first_unresolved_byte,omitempty"`

	// The fields above are about the replicated disks of a running VM. These are about its snapshots, its idle disks and its disks on stores.
	Others int      `json:"other_copies,omitempty"` // that were verified
	Damage []Damage `json:"damage,omitempty"`
}

// Same reports whether both describe the same run, perhaps at different times. Either may be nil.
func (r *VerifyRun) Same(other *VerifyRun) bool {
	return r == other || r != nil && other != nil && r.Owner == other.Owner && r.Number == other.Number
}

// Err says why a run of a VM was aborted, or what it could not repair. It is nil while the run goes on.
func (r *VerifyRun) Err(vm string) error {
	var err error
	left := slices.IndexFunc(r.Damage, func(d Damage) bool { return !d.Repaired })
	switch {
	case r.Error != "":
		err = fmt.Errorf("the verification was aborted: %s; run the command again", r.Error)
	case r.Unresolved == 0 && left >= 0:
		err = fmt.Errorf("%s, and no sound copy could repair it: 'tandem info %s' says what to do", r.Damage[left].Summary(), vm)
	case r.Running || r.Unresolved == 0:
		return nil
	default:
		err = fmt.Errorf("%d sectors are damaged or differ, the first at byte %d of disk %d, and no copy is known to be right there: "+
			"choose one with 'tandem disk verify %s --use HOST', or restore a snapshot", r.Unresolved, r.FirstByte, r.FirstSlot, vm)
	}
	return Failure{Code: http.StatusConflict, Err: err}
}
