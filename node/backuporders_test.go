// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"tandem/cluster"
	"tandem/host/control"
	"tandem/registry"
)

// threeCopies has the VM's primary P on a, and the backups B on b and C on c, in epoch 3.
func threeCopies() *registry.Snapshot {
	s := &registry.Snapshot{VMs: []registry.VM{{Name: "vm", Power: true, FT: true}}, Alive: map[string]registry.Alive{},
		Claims: map[string]registry.Claim{"vm": {Epoch: 3, Owner: "P", Node: "a"}}, Copies: map[string]map[string]registry.Copy{}}
	for _, host := range []string{"a", "b", "c"} {
		s.Nodes = append(s.Nodes, registry.Node{Name: host})
		s.Alive[host] = registry.Alive{SeveralBackups: true, CPUs: 1, Memory: 1 << 30, Free: 1 << 30, Versions: []uint32{1}}
		put(s, "vm", host, registry.Copy{Token: strings.ToUpper(host), Role: roleBackup, Epoch: 4, State: "Replaying", Alive: true, SeveralBackups: true})
	}
	put(s, "vm", "a", registry.Copy{Token: "P", Role: rolePrimary, Epoch: 3, State: "Protected", Alive: true, SeveralBackups: true})
	var st registry.State
	st.SetOrders([]registry.Backup{{Host: "b", Token: "B", Owner: "P", Epoch: 3, Ready: true},
		{Host: "c", Token: "C", Owner: "P", Epoch: 3, Ready: true, Additional: true, Reached: true}})
	s.States = map[string]registry.State{"vm": st}
	return s
}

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
		s := threeCopies()
		s.Claims["vm"], s.States["vm"].More[0].Ready = c.claim, !c.unready
		in := instanceOf(s, s.VMs[0])
		p := &process{VM: "vm", Token: "C", Role: roleBackup, Epoch: 4, status: control.Status{State: "Replaying"}}
		if got := fmt.Sprint(in.Backups()); got != c.want || useless(s, p) != c.ends {
			t.Errorf("%+v: the backups are %s, want %s; c ends its copy: %v", c.claim, got, c.want, useless(s, p))
		}
	}
}

// The winner of a claim takes over the order of the backup that it has named, where older daemons find it too.
func TestWinnerTakesOrders(t *testing.T) {
	s, claim := threeCopies(), registry.Claim{Epoch: 4, Owner: "B", Node: "b", Backups: "C"}
	p := &process{Token: "B", Address: "b:7400", status: control.Status{Role: rolePrimary, State: "Protected", Epoch: 4,
		Backups: []control.Follower{{Owner: "C", State: "Rejoining"}}}}
	st, text := review(s.States["vm"], claim, p, s.Copies["vm"], time.Now())
	want := registry.Backup{Host: "c", Token: "C", Owner: "B", Epoch: 4, Dial: "b:7400", Ready: true, Additional: true, Reached: true}
	if len(st.More) > 0 || *st.Backup != want || !strings.Contains(text, "follows the new primary") {
		t.Errorf("the orders are %+v: %s", st.Orders(), text)
	}
	if again, text := review(st, claim, p, s.Copies["vm"], time.Now()); text != "" || !sameOrders(st, again) {
		t.Errorf("the second time they are %+v: %s", again.Orders(), text)
	}
}

// A move is announced as a gap if there is no third server, or one of them is of an older release.
func TestGaps(t *testing.T) {
	for want, change := range map[string]func(s *registry.Snapshot){
		"[]":            func(*registry.Snapshot) {},
		"no other host": func(s *registry.Snapshot) { delete(s.Alive, "c") },
		"daemon on c":   func(s *registry.Snapshot) { s.Alive["c"] = registry.Alive{} },
		"of its copies": func(s *registry.Snapshot) {
			put(s, "vm", "b", registry.Copy{Token: "B", Role: roleBackup, Epoch: 4, State: "Replaying", Alive: true})
		},
	} {
		s := threeCopies()
		s.States["vm"] = registry.State{Backup: s.States["vm"].Backup}
		delete(s.Copies["vm"], "c")
		s.VMs[0].Move = &registry.Move{Role: rolePrimary, To: "b"}
		change(s)
		list, err := (&Node{votes: votes{external: true}}).gaps(s, func(cluster.Instance) bool { return true })
		if err != nil || !strings.Contains(fmt.Sprint(list), want) {
			t.Errorf("%v, %v; want %q", list, err, want)
		}
		if err := checkBackups(s, registry.Spec{Backups: 2}); (err != nil) != (want == "daemon on c") {
			t.Errorf("%s: two backups: %v", want, err)
		}
	}
}

// Events name a copy by its host, not by its token. The dashboard's timeline reads these texts.
func TestEventsNameHosts(t *testing.T) {
	s := threeCopies()
	if got := withHost(s, "vm", "B won the claim"); got != "the copy on b won the claim" {
		t.Errorf("a change of state: %q", got)
	}
	if got := followerEvent(s, "vm", control.Record{To: "Claiming", Text: "C: backup lost: silent"}); got != "the backup on c is now Claiming: backup lost: silent" {
		t.Errorf("a follower's event: %q", got)
	}
}

// A young backup that ends delays the next one, unless its primary has dismissed it.
func TestDismissalIsNoFailure(t *testing.T) {
	for why, want := range map[string]int{"this copy has halted: dismissed by the primary": 0, "the process was killed": 1} {
		s := threeCopies()
		st := s.States["vm"]
		st.More[0].Since = time.Now().Unix()
		put(s, "vm", "c", registry.Copy{Token: "C", Role: roleBackup, Why: why})
		p := &process{Token: "P", alive: true, status: control.Status{Role: rolePrimary, State: "Protected", Epoch: 3}}
		st.Backup.Over = "it has ended"
		for range 2 {
			st, _ = (&Node{}).conclude(s, s.VMs[0], st, p)
		}
		if st.Failures != want {
			t.Errorf("%s: %d failures, want %d", why, st.Failures, want)
		}
	}
}
