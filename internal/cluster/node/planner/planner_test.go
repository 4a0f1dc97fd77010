// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/release"
	"tandem/internal/cluster"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/control"
)

// A VM for amd64 goes to hosts only that translate its code, one with AVX-512 to those that have it; one of an older release has said
// nothing of guests, and runs none of them.
func TestGuestsOfAHost(t *testing.T) {
	alive := map[string]registry.Alive{"new": {Guests: []string{"riscv64", "amd64"}}, "wide": {Guests: []string{"amd64", "amd64" + observe.WithAVX512}}, "old": {}, "arm": {Guests: []string{"riscv64"}}}
	for _, c := range []struct {
		arch   string
		avx512 bool
		on     []string
	}{{"", false, []string{"arm", "new", "old", "wide"}}, {"amd64", false, []string{"new", "wide"}}, {"amd64", true, []string{"wide"}}, {"", true, []string{"wide"}}} {
		vm := observe.DesiredOf(registry.VM{Spec: vmspec.Parse(client.Spec{Arch: c.arch, AVX512: c.avx512, Labels: []string{"ssd"}})})
		var on []string
		for _, name := range []string{"arm", "new", "old", "wide"} {
			h := observe.HostOf(&registry.Snapshot{Alive: alive}, client.Node{Name: name, Labels: []string{"ssd"}}, observe.HostSeen{})
			if !slices.ContainsFunc(vm.Needs, func(f cluster.Feature) bool { return !slices.Contains(h.Features, f) }) {
				on = append(on, name)
			}
		}
		if !slices.Equal(on, c.on) {
			t.Errorf("a VM for %q, AVX-512 %v, may run on %v, want %v", c.arch, c.avx512, on, c.on)
		}
	}
}

// A move is announced as a gap if there is no third server.
func TestGaps(t *testing.T) {
	for want, change := range map[string]func(s *registry.Snapshot){
		"[]":            func(*registry.Snapshot) {},
		"no other host": func(s *registry.Snapshot) { delete(s.Alive, "c") },
	} {
		s := recordstest.ThreeCopies()
		s.States["vm"] = registry.State{Backup: s.States["vm"].Backup}
		delete(s.Copies["vm"], "c")
		s.VMs[0].Move = &client.Move{Role: observe.RolePrimary, To: "b"}
		change(s)
		lh, rc := recordstest.Host(t, "a")
		rc.SetVotes(t.Context(), records.Votes{External: true}, nil)
		list, err := NewPlanner(lh, rc, health.NewMonitor(lh, rc)).gaps(s, func(cluster.Instance) bool { return true })
		if err != nil || !strings.Contains(fmt.Sprint(list), want) {
			t.Errorf("%v, %v; want %q", list, err, want)
		}
	}
}

// A move is accepted while a backup takes over, because the VM is running. Only a VM that has stopped needs a start.
func TestMoveDuringTakeover(t *testing.T) {
	for _, c := range []struct {
		state    string
		alive    bool
		accepted bool
	}{{control.Protected, true, true}, {control.Replaying, true, true}, {control.Fencing, true, true}, {control.Solo, false, false}} {
		s := recordstest.ThreeCopies()
		primary := s.Copies["vm"]["a"]
		primary.State, primary.Alive = c.state, c.alive
		s.Copies["vm"]["a"] = primary
		err := newPlanner(t).checkMove(s, s.VMs[0], client.MoveRequest{Role: observe.RolePrimary, To: "b"})
		if (err == nil) != c.accepted {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// A rewind is admitted by the same room as the planner finds, which counts the growth of copies.
func TestRoomCountsGrowth(t *testing.T) {
	const guest, offered = 512 << 20, 4 << 30
	usual := cluster.DefaultPolicy()
	s := recordstest.ThreeCopies()
	st := s.States["vm"]
	st.Memory, st.CPUs = guest, 1
	s.States["vm"] = st
	for host, a := range s.Alive {
		a.Memory, a.Free = offered, offered-guest-usual.Overhead
		s.Alive[host] = a
	}
	d, _, err := newPlanner(t).Plan(s, time.Now(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if left, room := d.Hosts[0].Memory, observe.RoomOn(s, d.Hosts[0].Host); left != offered-usual.Reserve(guest) || room != left {
		t.Errorf("the planner leaves %d MiB, and a rewind finds %d", left>>20, room>>20)
	}
}

// A move ends when the copy is there, and is given up, with the reason, when that can't
// be; until then it is asked for.
func TestEnded(t *testing.T) {
	now := time.Unix(1000, 0)
	pair := cluster.Instance{Primary: cluster.Copy{Host: "a", State: cluster.Running}, Backup: cluster.Copy{Host: "b", State: cluster.Protected}}
	alone := cluster.Instance{Primary: cluster.Copy{Host: "a", State: cluster.Running}}
	off := cluster.Instance{Primary: cluster.Copy{Host: "a", State: cluster.PoweredOff}}
	between := cluster.Instance{Primary: cluster.Copy{Host: "a", State: cluster.Dead}}
	full := cluster.Status{Hold: cluster.NoHost}
	full.Fit[cluster.NoMemory] = cluster.Removed{Count: 1, First: "b"}
	failed := pair
	failed.Failures, failed.FailedOn, failed.FailedAt = 1, "c", 995
	for _, c := range []struct {
		name, role, to string
		in             cluster.Instance
		st             cluster.Status
		down           bool
		since          int64
		want           string // "" goes on, "done", or a part of why not
	}{
		{"goes on", observe.RolePrimary, "b", pair, cluster.Status{}, false, 990, ""},
		{"there", observe.RolePrimary, "a", pair, cluster.Status{}, false, 990, "done"},
		{"backup there", observe.RoleBackup, "b", pair, cluster.Status{}, false, 990, "done"},
		{"backup on its way", observe.RoleBackup, "c", alone, cluster.Status{}, false, 990, ""},
		{"met the primary", observe.RoleBackup, "a", pair, cluster.Status{}, false, 990, "primary moved to that host"},
		{"host down", observe.RolePrimary, "c", pair, cluster.Status{}, true, 990, "unreachable"},
		{"no room", observe.RolePrimary, "c", pair, full, false, 990, "too little memory"},
		{"failed there", observe.RoleBackup, "c", failed, cluster.Status{}, false, 990, "failed"},
		{"failed there before", observe.RoleBackup, "c", failed, cluster.Status{}, false, 999, ""},
		{"off", observe.RolePrimary, "c", off, cluster.Status{}, false, 990, "no longer running"},
		{"roles change", observe.RolePrimary, "c", between, cluster.Status{}, false, 990, ""},
		{"too long", observe.RolePrimary, "c", pair, cluster.Status{}, false, 1000 - int64(moveTime/time.Second) - 1, "did not finish within"},
	} {
		m := outcomeOf(client.Move{Role: c.role, To: c.to, Since: c.since}, true, c.in, c.st, !c.down, now)
		got := m.Over
		if m.Done {
			got = "done"
		}
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

// A move of a VM that shall not run is given up.
func TestEndedOff(t *testing.T) {
	if m := outcomeOf(client.Move{Role: observe.RolePrimary, To: "b"}, false, cluster.Instance{}, cluster.Status{}, true, time.Unix(0, 0)); m.Over == "" {
		t.Error("it goes on")
	}
}

// A VM does not start on a host that lacks its files, even if that host is preferred.
func TestLackingHostIsAvoided(t *testing.T) {
	alive := registry.Alive{Release: release.Current, CPUs: 2, Memory: 1 << 30, Free: 1 << 30, Versions: []uint32{1}}
	lacking := alive
	lacking.Lacks = map[string]string{"vm": "it lacks the kernel"}
	s := &registry.Snapshot{Nodes: []client.Node{{Name: "a"}, {Name: "b"}}, Alive: map[string]registry.Alive{"a": lacking, "b": alive},
		VMs: []registry.VM{{Name: "vm", Revision: 1, Asked: 1, Power: true, Spec: vmspec.Parse(client.Spec{CPUs: 1, Memory: 64 << 20, Host: "a"})}}}
	d, _, err := newPlanner(t).Plan(s, time.Now(), nil)
	if err != nil || len(d.Actions) != 1 || d.Actions[0].Kind != cluster.StartPrimary || d.Actions[0].To != "b" {
		t.Errorf("%v, %v; want a start on b", d.Actions, err)
	}
}

func newPlanner(t *testing.T) *Planner {
	lh, rc := recordstest.Host(t, "a")
	return NewPlanner(lh, rc, health.NewMonitor(lh, rc))
}
