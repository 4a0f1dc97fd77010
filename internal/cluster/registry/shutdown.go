// SPDX-License-Identifier: Apache-2.0

package registry

import "time"

// Shutdown records that all guests were shut down for a power cut, so that they start again afterwards.
type Shutdown struct {
	VMs   []ShutDownVM      `json:"vms"`   // that are still to be started
	Boots map[string]string `json:"boots"` // Alive.HostBoot of the servers that were up

	// By is the Alive.Boot of the daemon that is shutting the guests down. It is empty once the shutdown is complete.
	By string `json:"by,omitempty"`

	// Starting says that the power is back. The VMs in Awaited were started at Since, and the next ones wait for them.
	Starting bool      `json:"starting,omitempty"`
	Awaited  []string  `json:"awaited,omitempty"`
	Since    time.Time `json:"since,omitzero"`
}

// ShutDownVM is a VM as it was when it was shut down. It is left alone if an operator has started or replaced it since.
type ShutDownVM struct {
	Name  string    `json:"name"`
	Made  time.Time `json:"made"`
	Asked int64     `json:"asked"`
}
