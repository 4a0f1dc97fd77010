// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"context"
	"time"

	"tandem/internal/base/testhook"
	"tandem/internal/cluster/cpushare"
)

// WatchCPUs notes, until ctx ends, whether each copy on this host gets the CPU time that it needs.
func (tb *Table) WatchCPUs(ctx context.Context) {
	if testhook.SharedCPUs {
		return
	}
	idle := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(cpushare.Interval(idle)):
		}
		idle = true
		tb.mu.Lock()
		for _, p := range tb.procs {
			if p.alive && p.status.State != "" {
				if s, err := cpushare.Read(p.PID); err == nil {
					p.supply = p.meter.Add(s)
					idle = idle && p.meter.Idle()
				}
			}
		}
		tb.mu.Unlock()
	}
}
