// SPDX-License-Identifier: Apache-2.0

package servers

import (
	"time"

	"tandem/test/bench/results"
)

// newSample relates an engine's usage during elapsed to a load generator's result.
func newSample(r result, elapsed time.Duration, before, after usage, interrupts uint64) results.Figures {
	share := func(d time.Duration) float64 { return d.Seconds() / elapsed.Seconds() }
	// Load generators leave the first connections out of their rate. Dividing the share of a
	// CPU by that rate leaves them out of the CPU time too.
	perRequest := func(cpu time.Duration) float64 { return share(cpu) / r.rate }
	thread, total := after.thread-before.thread, after.total-before.total
	s := results.Figures{"req/s": r.rate, "p50-sec": r.median.Seconds(), "p99-sec": r.p99.Seconds(), "cpu-sec/req": perRequest(total)}
	if thread >= total/10 { // an older tandem runs the guest on any of its threads
		s["thread-cpu-sec/req"] = perRequest(thread)
	}
	if interrupts > 0 {
		s["interrupts/req"] = float64(interrupts) / float64(r.requests)
	}
	if after.steps > 0 { // a protected VM
		s["steps/req"] = float64(after.steps-before.steps) / float64(r.requests)
		s["lag-sec"] = after.lag.Seconds()
		s["held-back-%"] = 100 * share(after.heldBack-before.heldBack)
	}
	first, last := before.checkpoints, after.checkpoints
	if changed := float64(last.Changed - first.Changed); changed > 0 {
		s["pages/checkpoint"] = changed / float64(last.Count-first.Count)
		s["pause-sec/page"] = (last.Paused - first.Paused) / changed
		s["written/sent"] = 4096 * float64(last.Compared-first.Compared) / float64(last.Bytes-first.Bytes)
	}
	return s
}
