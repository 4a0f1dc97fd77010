// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"net/url"
	"slices"
	"time"
)

// Answer is the answer to one of two questions about a VM: does the guest answer, and would a failover work now?
type Answer struct {
	Verdict  Verdict       `json:"verdict"`
	Detail   string        `json:"detail,omitempty"`
	Checked  time.Time     `json:"checked,omitzero"` // for a yes: the time of the oldest evidence that it rests on
	Evidence []Observation `json:"evidence,omitempty"`

	// Doubt says why the verdict is unknown. The first three reasons end by themselves.
	Doubt    Doubt `json:"doubt,omitempty"`
	Accepted bool  `json:"accepted,omitempty"` // an operator has accepted the doubt

	// Served is set in the answer about a failover. It says when the guest was last reached while it ran on each backup's host. A host is missing if it never was.
	Served map[string]time.Time `json:"served,omitempty"`
}

// Doubt says why an answer is unknown.
type Doubt string

// These doubts end by themselves.
const (
	DoubtStarting Doubt = "starting" // the guest has not answered since its start, and still has time
	DoubtPending  Doubt = "pending"  // a test has just begun, or its result has just changed
	DoubtGuest    Doubt = "guest"    // the backup is ready, but the guest itself is not known to work
)

// With these doubts a test can't be made.
const (
	DoubtUnasked     Doubt = "unasked"     // no host has a way to ask the guest
	DoubtNoAddress   Doubt = "no-address"  // the guest has never answered at an address that clients could use
	DoubtUnrehearsed Doubt = "unrehearsed" // a backup's rehearsals are missing, or nothing could answer its test frames
)

// With these doubts a test fails, and clients may or may not be affected.
const (
	DoubtPort      Doubt = "port"      // the service port is silent, perhaps only for the hosts
	DoubtAddress   Doubt = "address"   // the guest has given up an address
	DoubtDuplicate Doubt = "duplicate" // another machine uses one of its addresses
	DoubtPath      Doubt = "path"      // the primary's host may be cut off from the guest's LAN
	DoubtTakeover  Doubt = "takeover"  // the backup's host may be cut off from the guest's LAN
)

// Serious reports whether a test fails. Such a doubt costs a VM the status protected, unless it is accepted.
func (d Doubt) Serious() bool {
	return slices.Contains([]Doubt{DoubtPort, DoubtAddress, DoubtDuplicate, DoubtPath, DoubtTakeover}, d)
}

// Lasting reports whether a doubt stays until an operator resolves or accepts it.
func (d Doubt) Lasting() bool {
	untestable := d == DoubtUnasked || d == DoubtNoAddress || d == DoubtUnrehearsed
	return d.Serious() || untestable
}

// AcceptUnknown accepts the answers of a VM that are unknown now, and returns them.
func (c *Client) AcceptUnknown(ctx context.Context, name string) (list []Answer, err error) {
	return list, c.call(ctx, "POST", "/vms/"+url.PathEscape(name)+"/accept", nil, &list)
}

// Verdict is yes, no or unknown.
type Verdict string

// The verdicts.
const (
	Yes      Verdict = "yes"
	No       Verdict = "no"
	NotKnown Verdict = "unknown"
)

// Observation is the current result of one test on one host.
type Observation struct {
	Test   Test      `json:"test"`
	Check  string    `json:"check,omitempty"` // the name of a check
	Host   string    `json:"host"`
	Card   int       `json:"card,omitempty"`   // the number of the VM's network card
	VLAN   uint16    `json:"vlan,omitempty"`   // that the guest tags its frames with
	Result Result    `json:"result"`           // a test that has never been answered is ignored
	Detail string    `json:"detail,omitempty"` // why it fails, or the other machine that has answered
	Passed time.Time `json:"passed,omitzero"`  // when the test last passed
}
