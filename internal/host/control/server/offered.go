// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"encoding/hex"
	"net/url"

	"tandem/internal/core/replica"
	"tandem/internal/host/control"
	"tandem/internal/machine/event"
)

func lostOf(v replica.Verification) (list []control.Lost) {
	for _, l := range v.Lost {
		list = append(list, control.Lost{Slot: l.Slot, Offset: l.Offset, Length: l.Length})
	}
	return list
}

func offerOrder(q url.Values) (order, error) {
	slot, badSlot := number(q, "slot", 8)
	offset, badOffset := number(q, "offset", 63)
	data, badData := hex.DecodeString(q.Get("data"))
	at := replica.Place{Slot: event.DeviceID(slot), Offset: offset}
	return func(r *replica.Replica) error { return r.OfferSectors(at, data) }, cmp.Or(badSlot, badOffset, badData)
}
