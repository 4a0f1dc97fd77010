// SPDX-License-Identifier: Apache-2.0

package servers

import (
	"maps"
	"testing"
	"time"

	"tandem/test/bench/results"
)

// A sample divides the counters' increase by the requests.
func TestSample(t *testing.T) {
	const ms = time.Millisecond
	r := result{requests: 2000, rate: 1000, median: 900 * us, p99: 4 * ms}
	before := usage{thread: 5000 * ms, total: 7000 * ms, lag: 80 * ms, heldBack: 100 * ms, steps: 1000}
	after := usage{thread: 6000 * ms, total: 8500 * ms, lag: 3 * ms, heldBack: 600 * ms, steps: 9000}
	want := results.Figures{"req/s": 1000, "p50-sec": 900e-6, "p99-sec": 4e-3, "thread-cpu-sec/req": 500e-6, "cpu-sec/req": 750e-6,
		"interrupts/req": 1.5, "steps/req": 4, "lag-sec": 3e-3, "held-back-%": 25}
	if got := newSample(r, 2*time.Second, before, after, 3000); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	after.thread = before.thread + 20*ms
	if got, ok := newSample(r, 2*time.Second, before, after, 3000)["thread-cpu-sec/req"]; ok {
		t.Errorf("a thread that did not run the guest was reported with %v s", got)
	}
}
