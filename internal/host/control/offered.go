// SPDX-License-Identifier: Apache-2.0

package control

import (
	"encoding/hex"
	"fmt"
	"net/url"

	"tandem/internal/machine/event"
)

// Lost is a range of a disk in which a verification has found no copy to be right.
type Lost struct {
	Slot   event.DeviceID `json:"slot"`
	Offset uint64         `json:"offset"`
	Length uint64         `json:"length"`
}

const (
	maxOffer = 2048 // bytes in one command
)

// OfferSectors is replica.Replica.OfferSectors.
func (c *Client) OfferSectors(slot event.DeviceID, offset uint64, data []byte) (err error) {
	for at := 0; at < len(data) && err == nil; at += maxOffer {
		part := data[at:min(at+maxOffer, len(data))]
		err = c.Command(CmdDiskOffer, url.Values{"slot": {fmt.Sprint(slot)}, "offset": {fmt.Sprint(offset + uint64(at))}, "data": {hex.EncodeToString(part)}})
	}
	return err
}
