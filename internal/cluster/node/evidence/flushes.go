// SPDX-License-Identifier: Apache-2.0

package evidence

import (
	"context"
	"time"

	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/registry"
)

// flushMeter follows the flushes of this machine's etcd member. While all members are up, the two fastest make each write,
// so no request shows the slow drive on which a claim depends after a server is lost.
type flushMeter struct {
	at      time.Time
	count   uint64
	seconds float64
	means   [2]float64 // of the last two periods; the lower one counts, because one stall says little
}

// ReportFlushTime stores how long this machine's flushes take, when that has doubled or halved.
func (ec *Collector) ReportFlushTime(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) {
	const period, leastChange = 10 * time.Second, 0.002
	m := &ec.flushes
	if now.Sub(m.at) >= period-local.Tick {
		count, seconds := c.Probes()
		if ec.records.Settings().Embedded {
			count, seconds = etcd.Flushes()
		}
		if count > m.count {
			m.means = [2]float64{m.means[1], (seconds - m.seconds) / float64(count-m.count)}
		}
		m.at, m.count, m.seconds = now, count, seconds
	}
	self, known := s.Node(ec.records.Self())
	took, was := min(m.means[0], m.means[1]), self.FlushSeconds
	if known && took > 0 && max(took, was) > 2*min(took, was)+leastChange {
		self.FlushSeconds = took
		_ = c.SaveNode(ctx, s, self) // the next turn tries again
	}
}
