// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"slices"
	"time"

	"tandem/cluster"
	"tandem/host/cpushare"
	"tandem/registry"
)

// starvedText completes a sentence about a primary.
const starvedText = "gets less than a tenth of the CPU time that it needs: check that host's load and memory"

// watchCPUs notes, until ctx ends, whether each copy on this host gets the CPU time that it needs.
func (n *Node) watchCPUs(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(cpushare.Interval()):
		}
		n.mu.Lock()
		for _, p := range n.procs {
			if p.alive && p.status.State != "" {
				if s, err := cpushare.Read(p.PID); err == nil {
					p.supply = p.meter.Add(s)
				}
			}
		}
		n.mu.Unlock()
	}
}

// observeCopies makes the host of a primary unfit if the primary is cut off from the LAN, or if it is
// starved and some backup has enough CPU time.
func observeCopies(copies map[string]registry.Copy, in *cluster.Instance) {
	supply := func(c cluster.Copy) cpushare.Supply { return cpushare.Supply(copies[c.Host].CPU) }
	refuge := func(b cluster.Copy) bool {
		return b.State == cluster.Protected && supply(b) == cpushare.Enough && !slices.Contains(in.Unfit, b.Host)
	}
	starved := supply(in.Primary) == cpushare.Starved && slices.ContainsFunc(in.Backups(), refuge)
	if !starved && !copies[in.Primary.Host].CutOff {
		return
	}
	for _, c := range append(in.Backups(), in.Primary) {
		if c == in.Primary || starved && supply(c) != cpushare.Enough {
			in.Unfit = append(in.Unfit, c.Host)
		}
	}
	in.Unfit, in.Ailing = slices.Compact(slices.Sorted(slices.Values(in.Unfit))), true
}
