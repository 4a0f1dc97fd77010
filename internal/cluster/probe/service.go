// SPDX-License-Identifier: Apache-2.0

package probe

import (
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

// interruption dates the newest gap in the passes of a test.
type interruption struct {
	broke   time.Time // the last pass before the gap; zero if there was none
	resumed time.Time // the first pass after the gap, or the very first pass
	broken  bool      // the test had failed before resumed
}

// pass is called with each pass. last is the time of the previous pass, and failed says whether the test has failed since.
func (r *interruption) pass(last time.Time, failed bool, now time.Time) {
	if failed || last.IsZero() {
		*r = interruption{broke: last, resumed: now, broken: failed}
	}
}

// ServiceTest is the newest outcome of one test that shows whether a guest serves. Its times have the monotonic clock's reading.
type ServiceTest struct {
	Check   bool // a check or the service port; otherwise it asks for an address
	Inside  bool // a command, which says nothing about the guest's network
	Usable  bool // the test can be made on this host, and is not one that the guest has always ignored
	Fails   bool
	Settled bool          // it has failed for long enough that the status knows
	Passed  time.Time     // the last pass; zero if there was none since the guest's last boot
	Broke   time.Time     // the last pass before the newest failure
	Resumed time.Time     // the first pass after that failure, or the very first
	Broken  bool          // there was such a failure
	MaxAge  time.Duration // the longest time between two outcomes
}

// Service returns the tests of the last step that show whether a VM's guest serves.
func (p *Prober) Service(vm string) []ServiceTest { return p.service[vm] }

// addServiceTest completes a ServiceTest from its finding and its series, and adds it to the VM's list.
func (w *watch) addServiceTest(f registry.Finding, t ServiceTest, r interruption, b boot) {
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
