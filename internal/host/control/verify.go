// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"net/url"

	"tandem/internal/core/replica"
)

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

func verificationOf(r *replica.Replica) *Verification {
	v := r.Verification()
	if v.Number == 0 {
		return nil
	}
	told := &Verification{Number: v.Number, Running: v.Under, Done: v.Done, Total: v.Total, Copies: v.Copies, Repaired: v.Repaired,
		Unresolved: v.Unresolved, FirstSlot: int(v.FirstUnresolved.Slot), FirstByte: v.FirstUnresolved.Offset, Lost: lostOf(v)}
	if v.Err != nil {
		told.Error = v.Err.Error()
	}
	return told
}

// verifyOrder reads the rate in bytes a second, where 0 is the default, and the token of the preferred copy.
func verifyOrder(q url.Values) (order, error) {
	rate, err := number(q, "bytes", 63)
	o := replica.VerifyOptions{Rate: cmp.Or(rate, replica.DefaultVerifyRate), Prefer: q.Get("prefer")}
	return func(r *replica.Replica) error { return r.Verify(o) }, err
}
