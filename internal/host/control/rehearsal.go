// SPDX-License-Identifier: Apache-2.0

package control

import (
	"fmt"
	"net/netip"
	"net/url"
	"strconv"
)

// Rehearsal is what has come of a copy's tests of the things that it needs as the primary. Ages are in seconds.
type Rehearsal struct {
	Disk    *Attempt   `json:"disk,omitempty"` // a flushed write beside its replicated disks
	Arbiter *Attempt   `json:"arbiter,omitempty"`
	Taps    []TapTests `json:"taps,omitempty"`

	RoutedMTU int `json:"routed_mtu,omitempty"` // that its server's uplink has to carry for a routed card
}

// Attempt is a test that is repeated every few seconds.
type Attempt struct {
	Passed bool    `json:"passed"`                 // at some time
	Age    float64 `json:"age_seconds"`            // since it last passed, or was first tried
	Error  string  `json:"error,omitempty"`        // of the last try that has ended
	Took   float64 `json:"took_seconds,omitempty"` // the median of the last three passes
}

// TapTests are the test frames of one tap.
type TapTests struct {
	Name       string             `json:"name"`
	VLAN       uint16             `json:"vlan,omitempty"` // that the guest tags its frames with
	MTU        int                `json:"mtu"`
	Deleted    bool               `json:"deleted,omitempty"`
	Passed     bool               `json:"passed"`               // a full-sized one has come back at some time
	Age        float64            `json:"age_seconds"`          // since then
	Silent     float64            `json:"silent_seconds"`       // for which they have been sent in vain
	OnlySmall  bool               `json:"only_small,omitempty"` // small ones still come back
	Responders map[string]float64 `json:"responders,omitempty"` // by machine: the age of its last answer
}

// CardAddress is an address that the guest has used on a network card.
type CardAddress struct {
	Card int        `json:"card"`
	Slot int        `json:"-"`
	VLAN uint16     `json:"vlan,omitempty"` // that the guest tags its frames with
	IP   netip.Addr `json:"ip"`
}

// AskNeighbour has the primary send an ARP request from the MAC address of one of the guest's cards.
func (c *Client) AskNeighbour(card int, vlan uint16, mac string, ip netip.Addr) error {
	return c.Command(CmdAsk, url.Values{"card": {strconv.Itoa(card)}, "vlan": {fmt.Sprint(vlan)}, "mac": {mac}, "ip": {ip.String()}})
}
