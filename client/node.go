// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"net/netip"
	"time"
)

// Node is a member of the cluster.
type Node struct {
	Name    string    `json:"name"`
	Address string    `json:"address"`
	Join    string    `json:"join,omitempty"`   // HOST:PORT at which this node accepts joining hosts
	Domain  string    `json:"domain,omitempty"` // failure domain
	Labels  []string  `json:"labels,omitempty"`
	Witness bool      `json:"witness,omitempty"`                // the node votes in etcd and runs no VMs
	Member  uint64    `json:"member,omitempty" api:"no-format"` // the node's member ID in the embedded etcd
	Joined  time.Time `json:"joined"`
	// Empty, evacuate or force.
	Evacuation string `json:"evacuation,omitempty" jsonschema:"enum=,enum=evacuate,enum=force"`
	Cordoned   bool   `json:"cordoned,omitempty"` // the host gets no new copies
	Dead       string `json:"dead,omitempty"`     // set when an operator has confirmed that the host is off

	Reboot *Reboot `json:"reboot,omitempty"` // present during a planned reboot, for at most 15 minutes after the machine's return

	Certificate Certificate `json:"certificate"`       // the certificate that the host presents to other hosts; digests are SHA-256
	Program     string      `json:"program,omitempty"` // version of its daemon
	Release     Release     `json:"release,omitempty"` // 7 for release 0.7, and so on; absent for 0.6 and earlier

	MachineKey string `json:"machine_key,omitempty"` // the public key that it keeps through all rotations; empty before release 0.10

	Links []netip.AddrPort `json:"links,omitempty"` // HOST:PORT at which its daemon answers probes, on one network or two

	PulseAddresses []netip.Addr `json:"pulse_addresses,omitempty"` // its addresses on the networks of routed cards and switches, at which it hears other servers
	MissesPulses   bool         `json:"misses_pulses,omitempty"`   // the pulses of the other of two servers do not arrive there

	FlushSeconds float64 `json:"flush_seconds,omitempty"` // how long a flush of its etcd member has lately taken
}

// Certificate is what a node shows to the others.
type Certificate struct {
	Key    string `json:"key" api:"optional"`             // SHA-256 of its public key
	Issuer string `json:"issuer" api:"optional"`          // SHA-256 of its CA's certificate
	Trusts string `json:"trusts" api:"optional"`          // the CAs that etcd goes by there: SHA-256 of Trust.CA
	Until  int64  `json:"until" api:"optional,no-format"` // Unix time

	Renew int64 `json:"renew,omitempty" api:"no-format"` // Unix time from which its daemon tries to renew it; 0 before release 0.8
}

// Release is 11 for the releases 0.11.x. A Node has that of its last daemon, which says nothing about a machine that is off.
type Release int

func (r Release) String() string { return fmt.Sprintf("0.%d", int(r)) }
