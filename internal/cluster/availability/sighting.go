// SPDX-License-Identifier: Apache-2.0

package availability

import (
	"cmp"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/notify"
)

// Tests is what a server's own tests say of a VM's service. The status waits for several failures in a row, so it is too slow to date an outage.
type Tests struct {
	Result   Result
	Partial  bool   // the VM has a check that this server can't make
	Checks   bool   // they are checks, and not only questions for the guest's address
	Missed   bool   // one has failed since the last look, even if it passes again
	Broke    Millis // its last pass before that; 0 if it had none
	Resumed  Millis // since when all of them pass
	Passed   Millis // the oldest of their last passes
	Patience Millis // how long a pass counts
}

// Result sums up Tests.
type Result uint8

// The results, from the best.
const (
	Untested Result = iota // the server makes no test
	Passing
	Pending // one has no fresh outcome yet
	Failing
	Failed // for long enough that the status knows of it
)

// Sighting is how a VM is at one moment, as far as one server knows.
type Sighting struct {
	Tests
	State     client.ServiceState // empty while a result is awaited
	Weight    Weight
	Protected bool
	Cause     client.Cause
	Boot      uint64 // the epoch in which the guest was last started
	Gone      bool   // no copy runs
}

// leastPatience covers the restart of a daemon.
const leastPatience = 10 * Second

// Sight combines a server's own tests with the VM's status. Without etcd the status is not current, and says only whether the VM should run.
func Sight(i *client.VMInfo, current bool, own Tests, now Millis) Sighting {
	s := Sighting{Tests: own}
	s.Patience = max(s.Patience, leastPatience)
	if i.Conditions.Has(condition.Off) {
		if s.State, s.Missed = client.StateOff, false; current {
			s.Weight = Seen
		}
		return s
	}
	if !current {
		i = &client.VMInfo{}
	}
	s.Gone = i.Conditions.Has(condition.NotRunning)
	why, answers := causeOf(i.Conditions), i.GuestAnswers.Verdict == client.Yes
	byTests := client.Cause(condition.GuestSilent)
	if own.Checks {
		byTests = client.Cause(condition.CheckFailing)
	}
	switch {
	case i.Conditions.Has(condition.CutOff):
		s.State, s.Weight, s.Cause = client.StateDown, Certain, client.Cause(condition.CutOff)
	case own.Result == Passing && !own.Partial:
		s.State, s.Weight, s.Protected, s.Cause = client.StateServed, Seen, i.Protected, byTests
	case own.Result == Failing, own.Result == Failed && !answers, own.Result == Pending && own.Missed:
		s.State, s.Weight, s.Cause = client.StateDown, Seen, cmp.Or(why, byTests)
	case answers && own.Result != Pending:
		s.State, s.Protected, s.Cause, s.Passed = client.StateServed, i.Protected, byTests, now
		s.Missed = s.Missed && own.Result == Passing // or else only this server can't reach it
	case why != "":
		s.State, s.Cause = client.StateDown, why
	case i.GuestAnswers.Doubt.Lasting():
		s.State = client.StateUnobserved
	}
	return s
}

// causeOf returns the worst condition which says that a VM serves nobody.
func causeOf(list client.Conditions) client.Cause {
	for _, c := range list {
		if IsCause(c.Kind) {
			return client.Cause(c.Kind)
		}
	}
	return ""
}

// IsCause reports whether a kind of condition says that a VM serves nobody.
func IsCause(kind client.ConditionKind) bool {
	m := condition.Of(kind)
	return m.Message == notify.Down || kind == condition.PoweredOff || m.Affects == condition.Guest && m.Doubt == client.DoubtStarting
}
