// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"time"

	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// longestTimeout is the limit to which false alarms raise a timeout.
const longestTimeout = 2400 * time.Millisecond

// TimersOf returns the timers that a VM should run with. After many false alarms they are at least the defaults, and
// each alarm doubles the timeout.
func TimersOf(s vmspec.Spec, a registry.Alarms) vmspec.Timers {
	t, defaults := s.Timers(), vmspec.DefaultTimers
	if !a.AreMany(t.Timeout) {
		return t
	}
	for n := registry.ToleratedAlarms; n < a.Count && t.Timeout < longestTimeout; n++ {
		t.Timeout = min(max(2*t.Timeout, defaults.Timeout), longestTimeout)
	}
	t.MaxLag, t.Failover = max(t.MaxLag, defaults.MaxLag), max(t.Failover, t.Timeout/3*5)
	return t
}
