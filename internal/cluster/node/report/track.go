// SPDX-License-Identifier: Apache-2.0

package report

import (
	"time"

	"tandem/internal/cluster/availability"
	"tandem/internal/cluster/probe"
)

// track is the account of one VM. Made distinguishes that VM from an earlier VM with the same name.
type track struct {
	Made time.Time `json:"made"`
	availability.Track

	recorded bool      // the cluster has a record of the VM
	askedAt  time.Time // when etcd was last asked for that record
	resumed  time.Time // the newest probe.ServiceTest.Resumed that it has seen
}

// slack is what a busy daemon may add to the time between two outcomes of a test.
const slack = 3 * time.Second

// sum sums up this server's tests of a VM. The guest's addresses count only if the server can make no check through the guest's network.
func (tr *track) sum(tests []probe.ServiceTest, c *clock) (sum availability.Tests) {
	overLAN := false
	for _, t := range tests {
		switch {
		case t.Check && t.Usable:
			sum.Checks, overLAN = true, overLAN || !t.Inside
		case t.Check:
			sum.Partial = true
		}
	}
	known := tr.resumed
	for _, t := range tests {
		if !t.Usable || !t.Check && overLAN {
			continue
		}
		maxAge, result := t.MaxAge+slack, availability.Passing
		switch {
		case t.Fails && t.Settled:
			result = availability.Failed
		case t.Fails:
			result = availability.Failing
		case time.Since(t.Passed) > maxAge:
			result = availability.Pending
		}
		if t.Fails || t.Broken && t.Resumed.After(known) {
			sum.Missed, sum.Broke = true, earlier(sum.Broke, c.of(t.Broke))
		}
		sum.Checks = sum.Checks && (t.Check || !t.Fails) // a silent address is the cause
		if t.Resumed.After(tr.resumed) {
			tr.resumed = t.Resumed
		}
		sum.Result, sum.MaxAge = max(sum.Result, result), max(sum.MaxAge, availability.Millis(maxAge.Milliseconds()))
		sum.Passed, sum.Resumed = earlier(sum.Passed, c.of(t.Passed)), max(sum.Resumed, c.of(t.Resumed))
	}
	return sum
}

// earlier returns the earlier of two times, and ignores a time that is 0.
func earlier(a, b availability.Millis) availability.Millis {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// hasBegun reports whether the VM has served at some time. Its first boot is no outage.
func (tr *track) hasBegun() bool { return tr.recorded || tr.Last.To != 0 }
