// SPDX-License-Identifier: Apache-2.0

package etcd

import "github.com/prometheus/client_golang/prometheus"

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
