// SPDX-License-Identifier: Apache-2.0

package availability

import (
	"cmp"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/registry"
)

// Tests is what a server's own tests say of a VM's service. The status waits for several failures in a row, so it is too slow to date an outage.
type Tests struct {
	Result  Result
	Partial bool   // the VM has a check that this server can't make
	Checks  bool   // they are checks, and not only questions for the guest's address
	Local   bool   // the guest runs on this server, so its answers do not cross the LAN
	CutOff  Millis // since when this server reaches nothing on the LAN; 0 if it does
	Missed  bool   // a test has failed since the last sighting, even if it passes again
	Broke   Millis // that test's last pass before the failure; 0 if it had none
	Resumed Millis // since when all of them pass
	Passed  Millis // the oldest of their last passes
	MaxAge  Millis // how long a pass counts
}

// Result sums up Tests.
type Result uint8

// The results, from the best.
const (
	Untested Result = iota // the server makes no test
	Passing
	Pending // some test has no fresh outcome yet
	Failing
	Failed // for long enough that the status knows of it
)

// Sighting is the state of a VM at one moment, as far as one server knows.
type Sighting struct {
	Tests
	State     client.ServiceState // empty while a result is awaited
	Weight    Weight
	Protected bool
	Cause     client.Cause
	Boot      uint64 // the epoch in which the guest was last started
	Told      Millis // when the VM was last started, stopped or changed
	Checked   Millis // the oldest evidence for a state that is taken from the status; 0 if it is not known
	Alone     bool   // the server has no current status
	Gone      bool   // no copy runs
}

// leastMaxAge covers the restart of a daemon.
const leastMaxAge = 10 * Second

// Sight combines a server's own tests with the VM's status. Without etcd the status is not current, and does not count.
func Sight(i *registry.VMInfo, current bool, own Tests, now Millis) Sighting {
	s := Sighting{Tests: own, Told: Millis(i.Told) * Second}
	s.MaxAge = max(s.MaxAge, leastMaxAge)
	unplugged := i.Conditions.Has(condition.CardUnplugged) && i.Conditions.Has(condition.GuestSilent) // no address is tested then
	switch off := i.Conditions.Has(condition.Off); {
	case !current && unplugged && own.Local: // only an order through this server could have brought the link up
		s.State, s.Cause, s.Alone = client.StateDown, client.Cause(condition.GuestSilent), true
		return s
	case !current:
		return s.alone()
	case off:
		s.State, s.Weight, s.Missed = client.StateOff, Seen, false
		return s
	}
	s.Gone = i.Conditions.Has(condition.NotRunning)
	why, answers := causeOf(i.Conditions), i.GuestAnswers.Verdict == client.Yes
	byTests := own.cause()
	switch {
	case i.Conditions.Has(condition.CutOff):
		s.State, s.Weight, s.Cause = client.StateDown, Certain, client.Cause(condition.CutOff)
	case unplugged:
		s.State, s.Weight, s.Cause = client.StateDown, Seen, why
	case own.Local && own.Result == Failed && i.Conditions.Has(condition.GuestSilent): // a switch may answer other servers in the guest's name
		s.State, s.Weight, s.Cause = client.StateDown, Certain, why
	case own.Result == Passing && now-own.Resumed > s.MaxAge && i.Conditions.Has(condition.GuestSilent): // it answers, but not at its service address
		s.State, s.Weight, s.Cause = client.StateDown, Seen, why
	case own.Result == Passing && slices.ContainsFunc(i.Conditions.Unmuted(), isOnClientPath):
		s.State = client.StateUnobserved
	case own.Result == Passing && !own.Partial:
		s.State, s.Weight, s.Protected, s.Cause = client.StateServed, Seen, i.Protected, byTests
	case own.Result == Failing, own.Result == Failed && !answers, own.Result == Pending && own.Missed:
		s.State, s.Weight, s.Cause = client.StateDown, Seen, cmp.Or(why, byTests)
	case answers && own.Result != Pending:
		s.State, s.Protected, s.Cause, s.Passed = client.StateServed, i.Protected, byTests, now
		s.Missed = s.Missed && own.Result == Passing // or else only this server can't reach it
		s.Checked = max(0, MillisOf(i.GuestAnswers.Checked))
	case why != "":
		s.State, s.Cause = client.StateDown, why
	case i.GuestAnswers.Doubt.Lasting():
		s.State = client.StateUnobserved
	}
	return s
}

// alone completes the sighting of a server without etcd, which may itself be cut off. So it is sure only that a guest
// elsewhere answers, or that its own guest does not.
func (s Sighting) alone() Sighting {
	s.Alone, s.Cause = true, s.cause()
	switch {
	case s.CutOff != 0 && s.Local:
		s.State, s.Cause, s.Missed, s.Broke = client.StateDown, client.Cause(condition.BridgeDown), true, s.CutOff
		return s
	case s.CutOff != 0:
		s.State, s.Cause = client.StateUnobserved, ""
		return s
	case s.Result == Passing && !s.Partial:
		s.State = client.StateServed
	case s.Result >= Failing, s.Result == Pending && s.Missed:
		s.State = client.StateDown
	default:
		return s
	}
	if s.Local == (s.State == client.StateDown) {
		s.Weight = Seen
	}
	return s
}

func isOnClientPath(c client.Condition) bool { return condition.Of(c.Kind).Is(condition.ClientPath) }

func (t Tests) cause() client.Cause {
	if t.Checks {
		return client.Cause(condition.CheckFailing)
	}
	return client.Cause(condition.GuestSilent)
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
	booting := m.Affects == condition.Guest && m.Doubt == client.DoubtStarting
	return m.Message == notify.Down || kind == condition.PoweredOff || booting
}
