// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Flushes returns how often the member in this process has flushed its log, and how long that has taken in all.
func Flushes() (count uint64, seconds float64) {
	families, _ := prometheus.DefaultGatherer.Gather() // it returns all that it could gather
	for _, f := range families {
		if f.GetName() == "etcd_disk_wal_fsync_duration_seconds" {
			h := f.GetMetric()[0].GetHistogram()
			return h.GetSampleCount(), h.GetSampleSum()
		}
	}
	return 0, 0
}

// stopwatch adds up durations.
type stopwatch struct {
	mu    sync.Mutex
	count uint64
	total time.Duration
}

func (s *stopwatch) add(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.count, s.total = s.count+1, s.total+d
}

// Probes stands in for Flushes with an external etcd: each Probe waits for one flush there.
func (c *Client) Probes() (count uint64, seconds float64) {
	c.probes.mu.Lock()
	defer c.probes.mu.Unlock()
	return c.probes.count, c.probes.total.Seconds()
}
