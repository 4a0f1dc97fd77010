// SPDX-License-Identifier: Apache-2.0

package control

import (
	"net/url"
	"time"
)

// Timers are those that a copy runs with, and how it has fared with them.
type Timers struct {
	Timeout  time.Duration `json:"timeout_ns"`
	MaxLag   time.Duration `json:"max_lag_ns"`
	Timeouts int           `json:"timeouts"`    // see ft.Status
	Lateness time.Duration `json:"lateness_ns"` // likewise
}

// SetTimers changes the timers of a primary and its backups.
type SetTimers struct{ Timeout, MaxLag time.Duration }

func (o SetTimers) Request() (Command, url.Values) {
	return "timers", url.Values{"timeout": {o.Timeout.String()}, "max-lag": {o.MaxLag.String()}}
}
