// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/ft"
	"tandem/internal/host/control"
)

// A backup outlives an epoch, and its primary, if the claim names it. An additional one that is still being made
// outlives the claims of its own primary. All other backups are lost, and their hosts end them.
func TestBackupsAcrossClaims(t *testing.T) {
	for _, c := range []struct {
		claim         registry.Claim
		unready, ends bool // of C
		want          string
	}{
		{registry.Claim{Epoch: 3, Owner: "P", Node: "a"}, false, false, "[{b protected} {c protected}]"},
		{registry.Claim{Epoch: 4, Owner: "P", Node: "a", Backups: "C"}, false, false, "[{c protected} {b lost}]"},
		{registry.Claim{Epoch: 4, Owner: "P", Node: "a", Backups: "B"}, false, true, "[{b protected} {c lost}]"},
		{registry.Claim{Epoch: 4, Owner: "P", Node: "a"}, true, false, "[{c syncing} {b lost}]"},
		{registry.Claim{Epoch: 4, Owner: "B", Node: "b", Backups: "C"}, false, false, "[{c protected}]"},
		{registry.Claim{Epoch: 5, Owner: "B", Node: "b"}, true, true, "[{a lost}]"},
	} {
		s := recordstest.ThreeCopies()
		s.Claims["vm"], s.States["vm"].More[0].Ready = c.claim, !c.unready
		in := observe.InstanceOf(s, s.VMs[0])
		p := &process{VM: "vm", Token: "C", Role: observe.RoleBackup, Epoch: 4, status: control.Status{State: "Replaying"}}
		if got := fmt.Sprint(in.Backups()); got != c.want || useless(s, p) != c.ends {
			t.Errorf("%+v: the backups are %s, want %s; c ends its copy: %v", c.claim, got, c.want, useless(s, p))
		}
	}
}

// The winner of a claim takes over the order of the backup that it has named, where older daemons find it too.
func TestWinnerTakesOrders(t *testing.T) {
	s, claim := recordstest.ThreeCopies(), registry.Claim{Epoch: 4, Owner: "B", Node: "b", Backups: "C"}
	p := &process{Token: "B", Address: "b:7400", status: control.Status{Role: observe.RolePrimary, State: "Protected", Epoch: 4,
		Backups: []control.Follower{{Owner: "C", State: "Rejoining"}}}}
	st, text := reviewOrders(s.States["vm"], claim, p, s.Copies["vm"], time.Now())
	want := registry.Backup{Host: "c", Token: "C", Owner: "B", Epoch: 4, Dial: "b:7400", Ready: true, Additional: true, Reached: true}
	if len(st.More) > 0 || *st.Backup != want || !strings.Contains(text, "follows the new primary") {
		t.Errorf("the orders are %+v: %s", st.Orders(), text)
	}
	if again, text := reviewOrders(st, claim, p, s.Copies["vm"], time.Now()); text != "" || !sameOrders(st, again) {
		t.Errorf("the second time they are %+v: %s", again.Orders(), text)
	}
}

// Events name a copy by its host, not by its token. The dashboard's timeline reads these texts.
func TestEventsNameHosts(t *testing.T) {
	s := recordstest.ThreeCopies()
	if got := withHost(s, "vm", "B won the claim"); got != "the copy on b won the claim" {
		t.Errorf("a change of state: %q", got)
	}
	if got := followerEvent(s, "vm", control.Record{To: "Claiming", Text: "C: backup lost: silent"}); got != "the backup on c is now Claiming: backup lost: silent" {
		t.Errorf("a follower's event: %q", got)
	}
}

// A young backup that ends delays the next one, unless its primary has dismissed it.
func TestDismissalIsNoFailure(t *testing.T) {
	_, rc := recordstest.Host(t, "a")
	for cause, want := range map[ft.Cause]int{ft.LetGo: 0, "": 1} {
		s := recordstest.ThreeCopies()
		st := s.States["vm"]
		st.More[0].Since = time.Now().Unix()
		put(s, "vm", "c", registry.Copy{Token: "C", Role: observe.RoleBackup, Cause: string(cause)})
		p := &process{Token: "P", alive: true, status: control.Status{Role: observe.RolePrimary, State: "Protected", Epoch: 3}}
		st.Backup.Over = "it has ended"
		for range 2 {
			st, _ = (&Executor{records: rc}).nextState(s, s.VMs[0], st, p)
		}
		if st.Failures != want {
			t.Errorf("%q: %d failures, want %d", cause, st.Failures, want)
		}
	}
}

// Each further backup that holds the VM back doubles the wait twice, until none has for a long time.
func TestLaggardsBackOff(t *testing.T) {
	var st registry.State
	now := time.Now()
	for _, step := range []struct {
		after    time.Duration
		failures int
	}{{0, 1}, {time.Minute, 3}, {time.Minute, 5}, {2 * laggardMemory, 1}} {
		now = now.Add(step.after)
		b := registry.Backup{Host: "b", Token: "t", Ready: true}
		blameLaggard(&st, &b, "it is slow", now)
		st.Backup = &b
		if st.Failures != step.failures || wasDismissed(st, registry.Copy{Token: "t", Why: "dismissed by the primary"}) {
			t.Errorf("after %v: %d failures, want %d that stand", step.after, st.Failures, step.failures)
		}
	}
}
