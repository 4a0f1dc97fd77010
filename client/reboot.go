// SPDX-License-Identifier: Apache-2.0

package client

import (
	"time"
)

// Reboot says that a machine is being shut down or rebooted on purpose.
type Reboot struct {
	Since time.Time `json:"since" api:"optional"`
	Boot  string    `json:"boot,omitempty"` // of the daemon that was told so; empty once the machine is back
}

// RebootTime is how long a planned reboot may take, until the machine's VMs are protected again, without an alarm.
const RebootTime = 15 * time.Minute

// Leaving reports whether the machine is about to go down on purpose, or has done so and is not back yet.
func (n Node) Leaving() bool { return n.Reboot != nil && n.Reboot.Boot != "" }

// IsRebooting reports whether the machine's absence is still part of a planned reboot.
func (n Node) IsRebooting(now time.Time) bool {
	return n.Reboot != nil && now.Sub(n.Reboot.Since) < RebootTime
}
