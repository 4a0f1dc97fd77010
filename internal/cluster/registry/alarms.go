// SPDX-License-Identifier: Apache-2.0

package registry

import "time"

// Alarms counts a VM's false alarms: the times that a copy which was still running has been taken for dead.
type Alarms struct {
	Count   int           `json:"count"`
	Timeout time.Duration `json:"timeout_ns"` // the VM's setting when they were counted; they do not count for another timeout
	Epoch   uint64        `json:"epoch"`      // the epoch that began with the last alarm
	Host    string        `json:"host"`       // whose copy was then taken for dead
	// Unrest is the Unix time of the last alarm, or of the last delay that would have caused one.
	Unrest int64 `json:"unrest"`
}

// ToleratedAlarms is how many false alarms leave the timeout as it is.
const ToleratedAlarms = 2

// AreMany reports whether a VM with some timeout needs a longer one.
func (a Alarms) AreMany(timeout time.Duration) bool {
	return a.Timeout == timeout && a.Count > ToleratedAlarms
}
