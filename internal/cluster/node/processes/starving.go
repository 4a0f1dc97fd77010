// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"context"
	"os"
	"time"

	"tandem/internal/cluster/cpushare"
)

// WatchCPUs notes, until ctx ends, whether each copy on this host gets the CPU time that it needs.
func (tb *Table) WatchCPUs(ctx context.Context) {
	if os.Getenv(cpushare.SharedVariable) != "" {
		return
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(cpushare.Interval()):
		}
		tb.mu.Lock()
		for _, p := range tb.procs {
			if p.alive && p.status.State != "" {
				if s, err := cpushare.Read(p.PID); err == nil {
					p.supply = p.meter.Add(s)
				}
			}
		}
		tb.mu.Unlock()
	}
}
