// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"net/netip"
	"time"
)

// Node is a member of the cluster.
type Node struct {
	Name       string    `json:"name"`
	Address    string    `json:"address"`
	Join       string    `json:"join,omitempty"` // HOST:PORT where others join
	Domain     string    `json:"domain,omitempty"`
	Labels     []string  `json:"labels,omitempty"`
	Witness    bool      `json:"witness,omitempty"` // has no VMs
	Member     uint64    `json:"member,omitempty"`  // of the embedded etcd
	Joined     time.Time `json:"joined"`
	Evacuation string    `json:"evacuation,omitempty"` // empty, evacuate or force
	Cordoned   bool      `json:"cordoned,omitempty"`
	Dead       string    `json:"dead,omitempty"` // the Alive.Boot that an operator vouches has ended

	Reboot *Reboot `json:"reboot,omitempty"`

	Certificate Certificate `json:"certificate"`
	Program     string      `json:"program,omitempty"` // version of its daemon
	Release     Release     `json:"release,omitempty"` // of its daemon; 0 for 0.6 and earlier

	MachineKey string `json:"machine_key,omitempty"` // the public key that it keeps through all rotations; empty before release 0.10

	Links []netip.AddrPort `json:"links,omitempty"` // where its daemon answers probes, on one network or two

	FlushSeconds float64 `json:"flush_seconds,omitempty"` // how long a flush of its etcd member has lately taken
}

// Certificate is what a node shows to the others.
type Certificate struct {
	Key    string `json:"key"`    // SHA-256 of its public key
	Issuer string `json:"issuer"` // SHA-256 of its CA's certificate
	Trusts string `json:"trusts"` // the CAs that etcd goes by there: SHA-256 of Trust.CA
	Until  int64  `json:"until"`  // Unix time

	Renew int64 `json:"renew,omitempty"` // Unix time from which its daemon tries to renew it; 0 before release 0.8
}

// Release numbers the releases from 0.7 on, so that a cluster knows what all its daemons understand.
type Release int

// The releases.
const (
	Release07      Release = 7
	Release08      Release = 8
	Release09      Release = 9
	Release10      Release = 10
	CurrentRelease         = Release10
)

func (r Release) String() string { return fmt.Sprintf("0.%d", int(r)) }
