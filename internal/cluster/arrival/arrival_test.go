// SPDX-License-Identifier: Apache-2.0

package arrival

import (
	"slices"
	"testing"
	"time"

	"tandem/client"
)

const second = time.Second

var (
	here      = Sight{Role: Primary, Token: "t", Agent: "x", Forwarded: Never}
	elsewhere = Sight{Role: Primary, Token: "t", Agent: "x", Direct: Never}
	silent    = Sight{Role: Primary, Token: "t", Agent: "x", Direct: Never, Forwarded: Never}
	idle      = Sight{Role: Primary, Token: "t", Agent: "x", Direct: time.Minute, Forwarded: Never}
)

// server steps a State once a second. Its calls end at once.
type server struct {
	State
	now   time.Duration
	fails bool
}

// see returns the seconds at which calls begin, counted from the start of this period.
func (sv *server) see(s Sight, period time.Duration) (calls []int) {
	for began := sv.now; sv.now < began+period; sv.now += second {
		if sv.Step(sv.now, s) == Call {
			calls = append(calls, int((sv.now-began)/second))
			sv.Ended(sv.now, sv.fails)
		}
	}
	return calls
}

// Calls back off, and stop only with a proof.
func TestBackOff(t *testing.T) {
	for name, s := range map[string]Sight{"forwarded": elsewhere, "silent": silent} {
		var sv server
		if got := sv.see(s, 6*time.Minute); !slices.Equal(got, []int{0, 5, 15, 35, 75, 155, 245, 335}) {
			t.Errorf("%s: calls at %v", name, got)
		}
		if got := sv.see(here, time.Hour); len(got) > 0 {
			t.Errorf("%s: calls at %v after the proof", name, got)
		}
		if got := sv.see(elsewhere, 10*second); !slices.Equal(got, []int{0, 5}) {
			t.Errorf("%s: calls at %v when the address leaves after an hour", name, got)
		}
	}
}

// Silence leads to calls while a late call may have taken the address, and to few or none later.
func TestSilence(t *testing.T) {
	var proven, unproven server
	proven.see(here, time.Minute)
	if len(proven.see(idle, 10*time.Minute)) == 0 || len(proven.see(idle, 24*time.Hour)) > 0 {
		t.Error("an address that has arrived must be called for soon after a move, and never later")
	}
	failing := server{fails: true}
	unproven.see(silent, time.Hour)
	failing.see(silent, time.Hour)
	if got, failed := unproven.see(silent, time.Hour), failing.see(silent, time.Hour); len(got) != 2 || len(failed) != 40 {
		t.Errorf("%d calls in an hour that succeed, and %d that fail", len(got), len(failed))
	}
}

// Only a primary calls, and its call ends when it is no longer one.
func TestOnlyThePrimaryCalls(t *testing.T) {
	for name, change := range map[string]func(*Sight){
		"it is a backup":    func(s *Sight) { s.Role = NotPrimary },
		"it is unconfirmed": func(s *Sight) { s.Role = Unconfirmed },
		"the agent is gone": func(s *Sight) { s.Agent = "" },
	} {
		var st State
		s := elsewhere
		first := st.Step(0, s)
		change(&s)
		if next := st.Step(unconfirmedTime, s); first != Call || next != End {
			t.Errorf("%s: the actions are %v and %v", name, first, next)
		}
		st.Ended(unconfirmedTime, false)
		if got := (&server{State: st, now: unconfirmedTime}).see(s, time.Hour); len(got) > 0 {
			t.Errorf("%s: calls at %v", name, got)
		}
	}
}

// The status gives the network some time, and takes no direct packet as a proof while others are forwarded.
func TestArrival(t *testing.T) {
	both, noAgent := here, elsewhere
	both.Forwarded, noAgent.Agent = second, ""
	for _, c := range []struct {
		sight  Sight
		period time.Duration
		want   client.Arrival
	}{
		{here, time.Hour, client.ArrivesHere},
		{elsewhere, time.Minute, client.ArrivalMoving},
		{elsewhere, 3 * time.Minute, client.ArrivesElsewhere},
		{noAgent, time.Minute, client.ArrivesElsewhere},
		{both, 3 * time.Minute, client.ArrivesElsewhere},
		{silent, time.Minute, client.ArrivalAwaited},
		{silent, 3 * time.Minute, client.ArrivalUnproven},
		{idle, second, client.ArrivalUnproven},
	} {
		var sv server
		sv.see(c.sight, c.period)
		if got := sv.Arrival(sv.now, c.sight); got != c.want {
			t.Errorf("%+v for %v: %s, want %s", c.sight, c.period, got, c.want)
		}
	}
}

// After a move there and back, the other server is needed until its call can no longer land.
func TestStays(t *testing.T) {
	var st State
	back := Sight{Role: Primary, Token: "t", Agent: "a", Forwarded: Never}
	st.Step(time.Hour, back)
	moved := back
	moved.Forwarded = 10 * time.Second
	if st.Stays(time.Hour+time.Minute, back) || !st.Stays(time.Hour+providerTime, back) || !st.Stays(time.Hour+time.Minute, moved) {
		t.Error("the wrong addresses stay")
	}
}
