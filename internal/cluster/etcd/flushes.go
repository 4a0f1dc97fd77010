// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"errors"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// flushMetric has only etcd's histogram of flushes, because gathering all its metrics takes milliseconds. etcd does not
// export that histogram, but an attempt to register an equal one returns it.
var flushMetric = sync.OnceValue(func() *prometheus.Registry {
	only := prometheus.NewRegistry()
	equal := prometheus.NewHistogram(prometheus.HistogramOpts{Name: "etcd_disk_wal_fsync_duration_seconds", Help: "The latency distributions of fsync called by WAL."})
	if taken, is := errors.AsType[prometheus.AlreadyRegisteredError](prometheus.Register(equal)); is {
		only.MustRegister(taken.ExistingCollector)
	}
	return only
})

// Flushes returns how often the member in this process has flushed its log, and how long that has taken in all.
func Flushes() (count uint64, seconds float64) {
	families, err := flushMetric().Gather()
	if err != nil || len(families) == 0 {
		return 0, 0
	}
	h := families[0].GetMetric()[0].GetHistogram()
	return h.GetSampleCount(), h.GetSampleSum()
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

// Probes replaces Flushes for an external etcd. It returns the number and the total time of the calls of Probe, each of which
// waits for one flush.
func (c *Client) Probes() (count uint64, seconds float64) {
	c.probes.mu.Lock()
	defer c.probes.mu.Unlock()
	return c.probes.count, c.probes.total.Seconds()
}
