// SPDX-License-Identifier: Apache-2.0

package evidence

import (
	"context"
	"slices"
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
	means   []float64 // of the last six periods
}

// ReportFlushTime stores how long this machine's flushes take, if that time has doubled for the last two periods, or halved for all six.
// A period has few flushes, so a single period says little.
func (ec *Collector) ReportFlushTime(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) error {
	const leastChange = 0.002
	m, period := &ec.flushes, 10*time.Second
	if len(m.means) < 2 { // the daemon has just started
		period = 4 * time.Second
	}
	if now.Sub(m.at) >= period-local.Tick {
		count, seconds := c.Probes()
		if ec.records.Settings().Embedded {
			count, seconds = etcd.Flushes()
		}
		if count > m.count {
			m.means = local.Last(append(m.means, (seconds-m.seconds)/float64(count-m.count)), 6)
		}
		m.at, m.count, m.seconds = now, count, seconds
	}
	self, known := s.Node(ec.records.Self())
	if !known || len(m.means) < 2 {
		return nil
	}
	took, was := slices.Min(local.Last(m.means, 2)), self.FlushSeconds
	if took > 2*was+leastChange || was > 2*slices.Max(m.means)+leastChange {
		self.FlushSeconds = took
		return c.SaveNode(ctx, s, self)
	}
	return nil
}
