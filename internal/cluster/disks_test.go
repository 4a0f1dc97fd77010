// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"strings"
	"testing"
)

// A VM with replicated disks starts only where they are current, and a copy of them goes only
// where it has space.
func TestReplicatedDisks(t *testing.T) {
	off := func(current ...string) Instance {
		return Instance{VM: "db", Epoch: 3, Replicated: true, Disks: current}
	}
	alone := func(stored int64) Instance {
		in := running("db", "a-1", "")
		in.Replicated, in.Disks, in.Stored = true, []string{"a-1"}, map[string]int64{"b-2": stored}
		return in
	}
	for _, c := range []struct {
		name  string
		vm    Instance
		down  string
		space int64 // of b-2; a-1 has none
		want  string
	}{
		{"where the disk is current", off("b-2"), "", 0, "start primary db epoch 3 revision 7 by b-2"},
		{"that host is down", off("a-1"), "a-1", 99 * gib, "a-1 is down, b-2 lacks a current copy of the VM's disks"},
		{"no disk is current", off(), "", 99 * gib, "a-1 lacks a current copy of the VM's disks (like 1 more)"},
		{"a backup needs space", alone(0), "", 10 * gib, "b-2 has too little disk space"},
		{"and has it", alone(0), "", 11 * gib, "clone backup db"},
		{"a stale copy has most of it", alone(9 * gib), "", 2 * gib, "clone backup db"},
		{"but not on a full host", alone(10 * gib), "", 0, "b-2 has too little disk space"},
		{"a new VM goes where its disks fit", Instance{VM: "db"}, "", 11 * gib, "start primary db epoch 0 revision 7 by b-2"},
	} {
		s := newScene(hosts("a", "b"), c.vm)
		s.Desired.VMs[0].Space, s.host("b-2").Space = 10*gib, c.space
		if c.down != "" {
			s.host(c.down).State = Down
		}
		d := s.plan(t)
		got := d.VMs[0].String()
		if len(d.Actions) > 0 {
			got = d.Actions[0].String()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

// Two backups that are planned at once do not count on the same space.
func TestSpaceIsBooked(t *testing.T) {
	x, y := running("x", "a-1", ""), running("y", "a-1", "")
	x.Replicated, y.Replicated = true, true
	s := newScene(hosts("a", "b"), x, y)
	s.Desired.VMs[0].Space, s.Desired.VMs[1].Space, s.host("b-2").Space = 10*gib, 10*gib, 15*gib
	if d := s.plan(t); len(d.Actions) != 1 {
		t.Errorf("%v", d.Actions)
	}
}
