// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"net/netip"
	"time"

	"tandem/internal/base/release"
	"tandem/internal/base/seal"
)

// Trust lists the CAs by which the nodes authenticate each other. The first CA issues certificates. The others are
// earlier CAs, which stay for as long as some node has a certificate from them.
type Trust struct {
	Round   int       `json:"round"`             // counts the CAs; 0 in a cluster that was made before this record existed
	CA      []byte    `json:"ca"`                // PEM
	Vouched []byte    `json:"vouched,omitempty"` // the first CA as signed by its predecessor, and so on
	Since   time.Time `json:"since"`

	// SealKey encrypts the secrets in the records. It is empty until the first rotation after an upgrade to release 0.9.
	SealKey seal.PublicKey `json:"seal_key,omitempty"`
	// NextSealKey was made with the first CA. It replaces SealKey when all servers that are up have its private key.
	NextSealKey seal.PublicKey `json:"next_seal_key,omitempty"`
}

// CAReplacement is how long before its end the cluster replaces its CA by itself.
const CAReplacement = 90 * 24 * time.Hour

// SealsSecrets reports whether the cluster encrypts its secrets, or has begun to.
func (t Trust) SealsSecrets() bool { return t.SealKey != "" || t.NextSealKey != "" }

// IsRotationDue reports whether the rotation that a cluster of release 0.8 or earlier needs is still to come.
func (s *Snapshot) IsRotationDue() bool {
	return len(s.Trust.CA) > 0 && !s.Trust.SealsSecrets()
}

// Alive is a node's report of itself. The record exists while the node renews its lease in etcd.
type Alive struct {
	Boot     string   `json:"boot"` // changes when its kernel boots or its daemon starts
	CPUs     int      `json:"cpus"`
	Memory   int64    `json:"memory"`
	Free     int64    `json:"free"`
	Versions []uint32 `json:"versions"`         // the machine versions that it can run
	Guests   []string `json:"guests,omitempty"` // architectures whose code it translates

	Release release.Number `json:"release,omitempty"` // of its daemon

	HostBoot string `json:"host_boot,omitempty"` // changes when the host boots, but not when only its daemon restarts

	CPUModel  string `json:"cpu_model,omitempty"` // the model that its KVM provides; empty without KVM
	ScalesTSC bool   `json:"scales_tsc,omitempty"`

	SandboxGap string `json:"sandbox_gap,omitempty"` // why its replicas are not fully sandboxed

	Archived map[string]Archived `json:"archived,omitempty"` // by VM, of its primaries
	Arrivals map[string]Arrival  `json:"arrivals,omitempty"` // by VM, of its arriving disks

	Addresses []AddressReport `json:"addresses,omitempty"` // of its copies' routed cards

	Packets map[string]Packets `json:"packets,omitempty"` // by VM, of its primaries
	Sources []netip.Addr       `json:"sources,omitempty"` // from which its checks may come; only while some VM has a firewall or a private card

	MissesPulses bool `json:"misses_pulses,omitempty"` // those of the other of two servers do not arrive

	Fence  FenceRehearsal    `json:"fence,omitzero"`
	Health *Report           `json:"health,omitempty"`
	Lacks  map[string]string `json:"lacks,omitempty"` // by VM: why it can't run a copy, such as a missing boot file or bridge
}

// IsAlive reports whether a server has a heartbeat. A witness never has one.
func (s *Snapshot) IsAlive(host string) bool {
	_, up := s.Alive[host]
	return up
}

// ArbiterVoters is how many voters etcd needs to survive the loss of any one host. With fewer,
// one failure may take both the quorum and a copy.
const ArbiterVoters = 3
