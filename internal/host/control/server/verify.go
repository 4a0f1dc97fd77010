// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"net/url"

	"tandem/internal/core/replica"
	"tandem/internal/core/world/checksum"
	"tandem/internal/host/control"
)

func verificationOf(r *replica.Replica) *control.Verification {
	v := r.Verification()
	if v.Number == 0 {
		return nil
	}
	told := &control.Verification{Number: v.Number, Running: v.Under, Done: v.Done, Total: v.Total, Copies: v.Copies, Repaired: v.Repaired,
		Unresolved: v.Unresolved, FirstSlot: int(v.FirstUnresolved.Slot), FirstByte: v.FirstUnresolved.Offset, Lost: lostOf(v)}
	if v.Err != nil {
		told.Error = v.Err.Error()
	}
	return told
}

// verifyOrder reads the rate in bytes a second, where 0 is the default, and the token of the preferred copy.
func verifyOrder(q url.Values) (order, error) {
	rate, err := number(q, "bytes", 63)
	o := replica.VerifyOptions{Rate: cmp.Or(rate, checksum.DefaultVerifyRate), Prefer: q.Get("prefer")}
	return func(r *replica.Replica) error { return r.Verify(o) }, err
}
