// SPDX-License-Identifier: Apache-2.0

package probe

import (
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

// run dates the newest break in the passes of a test.
type run struct {
	broke   time.Time // the last pass before it; zero if there was none
	resumed time.Time // the first pass after it, or the very first
	broken  bool      // the test had failed before resumed
}

// pass is called with each pass. last is the one before it, and failed says whether the test has failed since.
func (r *run) pass(last time.Time, failed bool, now time.Time) {
	if failed || last.IsZero() {
		*r = run{broke: last, resumed: now, broken: failed}
	}
}

// ServiceTest is the newest outcome of one test that shows whether a guest serves. Its times have the monotonic clock's reading.
type ServiceTest struct {
	Check    bool // a check or the service port; otherwise it asks for an address
	Inside   bool // a command, which says nothing about the guest's network
	Usable   bool // it can be made here, and does not merely go unanswered as it always has
	Fails    bool
	Settled  bool          // it has failed for long enough that the status knows
	Passed   time.Time     // last; zero if not since the guest's last boot
	Broke    time.Time     // the last pass before the newest failure
	Resumed  time.Time     // the first pass after that failure, or the very first
	Broken   bool          // there was such a failure
	Patience time.Duration // from one outcome to the next
}

// Service returns the tests of the last step that show whether a VM's guest serves.
func (p *Prober) Service(vm string) []ServiceTest { return p.service[vm] }

// addServiceTest completes the test whose finding is f.
func (w *watch) addServiceTest(f registry.Finding, t ServiceTest, r run, b boot) {
	t.Check, t.Settled = f.Test != client.TestAddress, f.Unsuccessful()
	t.Broke, t.Resumed, t.Broken = r.broke, r.resumed, r.broken
	if t.Fails {
		t.Broke = t.Passed
	}
	if !b.proven {
		t.Passed = time.Time{}
	}
	w.service[w.vm.Name] = append(w.service[w.vm.Name], t)
}
