// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"net/netip"
	"time"

	"tandem/client"
)

// Evidence is what one host has recently found out about one VM by testing it. It is part of the host's Report.
type Evidence struct {
	Token    string    `json:"token,omitempty"`  // of the copy that has rehearsed
	Former   bool      `json:"former,omitempty"` // that copy has ended, and a rehearsal had failed
	Owner    string    `json:"owner,omitempty"`  // the primary's token when the guest was asked
	Findings []Finding `json:"findings,omitempty"`
	More     []Finding `json:"more,omitempty"` // release 0.11 finds checks only here, and addresses only in Findings; read both through All

	// Addresses are where the guest should answer, according to its primary on this host.
	Addresses []GuestAddress `json:"addresses,omitempty"`
}

// GuestAddress is an address that a guest has used on one of its network cards.
type GuestAddress struct {
	Card int        `json:"card,omitempty"`
	VLAN uint16     `json:"vlan,omitempty"` // that the guest tags its frames with
	IP   netip.Addr `json:"ip"`
}

// Segment is one LAN that a guest is on: a card, and the VLAN that the guest tags its frames with.
type Segment struct {
	Card int    `json:"card,omitempty"`
	VLAN uint16 `json:"vlan,omitempty"`
}

// Segment is where the guest has the address.
func (a GuestAddress) Segment() Segment { return Segment{a.Card, a.VLAN} }

// Station is a machine on a LAN.
type Station struct {
	MAC string     `json:"mac"`
	IP  netip.Addr `json:"ip"`
}

// Finding is the current result of one test.
type Finding struct {
	Test   client.Test   `json:"test"`
	Card   int           `json:"card,omitempty"`
	VLAN   uint16        `json:"vlan,omitempty"` // that the guest tags its frames with
	Result client.Result `json:"result"`
	Detail string        `json:"detail,omitempty"`  // why it fails
	At     time.Time     `json:"at,omitzero"`       // when it last passed; it is published every few seconds
	Took   time.Duration `json:"took_ns,omitempty"` // of TestDisk and TestArbiter: how long a pass takes; it is published with At

	// Steady says that the result has lasted for long enough that the other hosts have noticed the same change,
	// if they are going to. Only steady results move a VM, so no decision compares the clocks of two hosts.
	Steady bool `json:"steady,omitempty"`

	Check   string `json:"check,omitempty"`   // of TestCheck: its name
	Setting string `json:"setting,omitempty"` // of TestCheck: a digest of its text
	Overdue bool   `json:"overdue,omitempty"` // of TestCheck and TestPort: it has been failing for long enough to reboot the guest
	Expired bool   `json:"expired,omitempty"` // it has also been failing for the VM's start timeout

	Responders []string     `json:"responders,omitempty"` // of TestFrames: the machines that have ever answered
	OnlySmall  bool         `json:"only_small,omitempty"` // of TestFrames: small ones pass
	Answering  []netip.Addr `json:"answering,omitempty"`  // of TestAddress
	Earlier    bool         `json:"earlier,omitempty"`    // the guest has answered only before its last failover or move; if it is pending, before its last crash or reset
	Refused    bool         `json:"refused,omitempty"`    // of TestPort and TestCheck: the guest has refused the connection or given a wrong answer
	Routed     bool         `json:"routed,omitempty"`     // of TestPort, and of TestAddress at a routed card: the host has no address in the guest's subnet
	Station    Station      `json:"station,omitzero"`     // the neighbour that has answered, or the machine that fails TestUnique
}

// Unsuccessful reports whether a test has not passed for a while.
func (f Finding) Unsuccessful() bool {
	return f.Steady && (f.Result == client.Failed || f.Result == client.Ignored)
}

// Passes reports whether a test passes now.
func (f Finding) Passes() bool { return f.Result == client.Passed }

// Proven reports whether a test has passed for a while.
func (f Finding) Proven() bool { return f.Passes() && f.Steady }

// Segment is where the test is made.
func (f Finding) Segment() Segment { return Segment{f.Card, f.VLAN} }

// Add adds a finding to the list that it belongs in.
func (e *Evidence) Add(f Finding) {
	if f.Test.AsksGuest() || f.Test.IsRehearsal() && f.VLAN == 0 {
		e.Findings = append(e.Findings, f)
	} else {
		e.More = append(e.More, f)
	}
}

// All yields the findings of both lists.
func (e Evidence) All(yield func(Finding) bool) {
	for _, list := range [...][]Finding{e.Findings, e.More} {
		for _, f := range list {
			if !yield(f) {
				return
			}
		}
	}
}

// Find returns the finding of a test, whose Result is empty if there is none. A VM has one service port, whichever segment it is in.
func (e Evidence) Find(t client.Test, in Segment) Finding {
	for f := range e.All {
		if f.Test == t && (t == client.TestPort || f.Segment() == in) {
			return f
		}
	}
	return Finding{}
}

// Check returns the finding of the check with a setting, whose Result is empty if there is none.
func (e Evidence) Check(setting string) Finding {
	for f := range e.All {
		if f.Test == client.TestCheck && f.Setting == setting {
			return f
		}
	}
	return Finding{}
}
