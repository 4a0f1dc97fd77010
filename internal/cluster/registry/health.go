// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"time"

	"tandem/client"
)

// Report is what one host found when it checked the things that VMs depend on. It is part of the
// host's Alive record, so it disappears with the host.
type Report struct {
	Checks []Check `json:"checks,omitempty"` // sorted by subject
	Gap    Span    `json:"gap,omitzero"`     // the last period in which this host could not read etcd

	Evidence map[string]Evidence `json:"evidence,omitempty"` // by VM
	Checked  time.Time           `json:"checked,omitzero"`   // when Evidence was collected, and Checks were as they are
	Reflects bool                `json:"reflects,omitempty"` // it has been sending test frames back for some seconds
	Proves   bool                `json:"proves,omitempty"`   // always set; only release 0.11 reads it

	Split string `json:"split,omitempty"` // see splitbrain.Decision

	Stores map[string]Space `json:"stores,omitempty"` // by address, for the stores that answer and report their space
	Lossy  map[string]bool  `json:"lossy,omitempty"`  // by the name of each link that it has measured: whether that loses packets

	NoTunnel []string `json:"no_tunnel,omitempty"` // the servers that are up, and to which it has no tunnel

	Full []string `json:"full,omitempty"` // the machines that say that the drive of their state directory is full

	Damage    []client.Damage   `json:"damage,omitempty"`    // that the stores have last reported
	Unchecked map[string]string `json:"unchecked,omitempty"` // by STORE/EXPORT: why it has no checksums

	Order FenceOrder `json:"fence_order,omitzero"`
}

// Space is the capacity of a file system, in bytes.
type Space struct {
	Free uint64 `json:"free"`
	Size uint64 `json:"size"`
}

// Check is the current result of checking one store, export, switch, bridge or etcd member.
type Check struct {
	Subject string    `json:"subject"`           // kind and name, such as "store 10.0.0.9:10809"
	Trouble string    `json:"trouble,omitempty"` // why the check fails; empty if it passes
	Since   time.Time `json:"since,omitzero"`    // when it began to fail or to pass again; zero if it never failed
}

// Span is a period of time. To is zero while the period lasts.
type Span struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to,omitzero"`
}

// Overlaps reports whether the two periods have a moment in common.
func (s Span) Overlaps(t Span) bool {
	return (s.To.IsZero() || !s.To.Before(t.From)) && (t.To.IsZero() || !t.To.Before(s.From))
}

// ComponentLog is the record through which hosts agree on the outages of components, so that each becomes one pair of the
// cluster's events, however many hosts notice it. It says nothing about VMs: package availability records when those were down.
type ComponentLog struct {
	Outages []ComponentOutage `json:"outages,omitempty"` // all ongoing outages, and the most recent ones that have ended
	Unsent  []client.Event    `json:"unsent,omitempty"`  // events that did not fit into the last transaction

	Revision int64 `json:"-"` // of etcd, in which the record was written
}

// ComponentOutage is a period in which a host, witness, store, switch, bridge, disk or etcd did not work.
type ComponentOutage struct {
	Subject string `json:"subject"`
	Span
}
