// SPDX-License-Identifier: Apache-2.0

package status

import (
	"fmt"
	"testing"
	"time"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/advice"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/planner"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/recordstest"
)

// BenchmarkGrowth shows how the status of all VMs, and that of one VM, grow with the number of protected VMs.
func BenchmarkGrowth(b *testing.B) {
	for _, count := range []int{10, 100, 1000} {
		s := recordstest.ManyPairs(count)
		lh, rc := recordstest.Host(b, "a")
		rc.SetVotes(b.Context(), records.Votes{External: true}, nil)
		hm := health.NewMonitor(lh, rc)
		rp := NewReporter(rc, planner.NewPlanner(lh, rc, hm), nil, hm, api.NewHub(1, nil), advice.Advisor{})
		run := func(name string, work func() error) {
			b.Run(fmt.Sprintf("%s/%d", name, count), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					if err := work(); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
		run("all", func() error { return rp.Publish(s, time.Now()) })
		run("one", func() error { _, err := rp.describe(s, s.VMs[0]); return err })
	}
}
