// SPDX-License-Identifier: Apache-2.0

package client

import (
	"time"
)

// Event is one thing that happened to a VM, and why.
type Event struct {
	Time time.Time `json:"time"`
	Node string    `json:"node"`
	// Asked, action, outcome, process, moved, trouble, outage, recovered; of a copy: state, live, restarted, exit, crash,
	// operation, diverged.
	Kind  string `json:"kind"`
	Text  string `json:"text"`
	Epoch uint64 `json:"epoch,omitempty"`

	Subject string `json:"subject,omitempty"` // for an outage or a recovery: the kind and name of the component

	From string `json:"from,omitempty"` // the state that a copy has left
	To   string `json:"to,omitempty"`   // and the one that it has entered
	Peer string `json:"peer,omitempty"` // the host of the backup that an event of the kind follower is about
	// Of a change of state: primary-lost, handover, backup-lost or dismissed; of a request: move, power-on, power-off, reset,
	// shutdown or test-failover; of trouble: snapshot-failed or not-tested; of an action: cold-restart.
	Cause  string `json:"cause,omitempty"`
	Detail string `json:"detail,omitempty"` // the part of the text that says why the state has changed

	// PauseMillis is how long clients were not answered, in the event that ends a failover, a move or the loss of a backup.
	PauseMillis int64 `json:"pause_ms,omitempty"`
	// Planned says of a change to the state Live that somebody has asked for it, by a migration or a test of the failover.
	Planned bool `json:"planned,omitempty"`
}

// APIToken is what is kept of a token of the HTTP API: no secret.
type APIToken struct {
	ID      string    `json:"id"`
	Name    string    `json:"name"`
	Role    string    `json:"role"`
	Hash    string    `json:"hash"` // of its secret
	Made    time.Time `json:"made"`
	Expires time.Time `json:"expires,omitzero"`

	NoConsole bool `json:"no_console,omitempty"` // it may not join consoles

	// A token that is limited to some VMs has patterns of names, and a Role that older daemons don't know.
	VMs    []string `json:"vms,omitempty"`
	Images []string `json:"images,omitempty"`
}
