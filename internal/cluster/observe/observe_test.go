// SPDX-License-Identifier: Apache-2.0

package observe_test

import (
	"slices"
	"testing"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/control"
	"tandem/internal/host/volume"
)

// A backup that was ordered and never started ends with its VM, but not with a crashed primary.
func TestOrderedBackupEndsWithVM(t *testing.T) {
	claim := registry.Claim{Epoch: 3, Owner: "P", Node: "a"}
	state := registry.State{Backup: &registry.Backup{Host: "b", Token: "B", Owner: "P", Epoch: 3}}
	for _, c := range []struct {
		primary registry.Copy
		there   bool
	}{
		{registry.Copy{Token: "P", Alive: true, State: "Solo"}, true},
		{registry.Copy{Token: "P", End: control.EndFailed}, true},
		{registry.Copy{Token: "P", End: control.EndOff}, false},
	} {
		if got := observe.BackupOf(claim, state, *state.Backup, map[string]registry.Copy{"a": c.primary}); observe.IsThere(got) != c.there {
			t.Errorf("with the primary %+v the backup is %v", c.primary, got.State)
		}
	}
}

// A backup that was ordered but never started ends with its VM, so that a restore need not wait for
// it. That also holds if its host had an earlier backup in the same epoch, but not if it has tried
// to start the VM since.
func TestUnstartedBackupEndsWithVM(t *testing.T) {
	for _, c := range []struct {
		name  string
		last  registry.Copy
		ended bool
	}{
		{"no copy", registry.Copy{}, true},
		{"a backup of an earlier epoch", registry.Copy{Token: "old", Role: observe.RoleBackup, Epoch: 3, End: control.EndKilled}, true},
		{"a dismissed backup of this epoch", registry.Copy{Token: "old", Role: observe.RoleBackup, Epoch: 4, End: control.EndHalted}, true},
		{"a backup that still runs", registry.Copy{Token: "old", Role: observe.RoleBackup, Epoch: 4, Alive: true}, false},
		{"a later primary", registry.Copy{Token: "new", Role: observe.RolePrimary, Epoch: 4, End: control.EndFailed}, false},
	} {
		s := &registry.Snapshot{
			Claims: map[string]registry.Claim{"vm": {Epoch: 3, Owner: "P", Node: "a"}},
			States: map[string]registry.State{"vm": {Backup: &registry.Backup{Host: "b", Token: "B", Owner: "P", Epoch: 3}}},
			Copies: map[string]map[string]registry.Copy{"vm": {"a": {Token: "P", Role: observe.RolePrimary, Epoch: 3, End: control.EndOff}, "b": c.last}},
		}
		if got := observe.HasEnded(s, registry.VM{Name: "vm"}, "a", "fill"); got != c.ended {
			t.Errorf("the backup's host has last reported %s: ended is %v, want %v", c.name, got, c.ended)
		}
	}
}

// A copy is current only if its mark names both the epoch and the owner of the VM's claim, and no
// disk is missing.
func TestCurrentHosts(t *testing.T) {
	s, v := recordstest.WithCopies(map[string][]registry.Claim{"a": recordstest.Claims(5, "P"), "b": recordstest.Claims(5, "loser"), "c": recordstest.Claims(4, "P")})
	if got := observe.CurrentHosts(s, v); !slices.Equal(got, []string{"a"}) {
		t.Errorf("current: %v", got)
	}
	v.Spec.Disks = append(v.Spec.Disks, volume.Parse("replicated:ffffffffffff"))
	if got := observe.CurrentHosts(s, v); got != nil {
		t.Errorf("current although a disk is missing: %v", got)
	}
}

// What Plan sees of a VM follows from its claim, what was done about it and what the
// nodes say of their processes.
func TestInstance(t *testing.T) {
	claim := registry.Claim{Epoch: 3, Owner: "P", Node: "a"}
	run := func(token, role, state string, epoch uint64) registry.Copy {
		return registry.Copy{Token: token, Role: role, State: state, Epoch: epoch, Alive: true}
	}
	end := func(c registry.Copy, how string) registry.Copy {
		c.Alive, c.End = false, how
		return c
	}
	order := &registry.Backup{Host: "b", Token: "B", Owner: "P", Epoch: 3}
	over := *order
	over.Over = "lost"
	primary := run("P", observe.RolePrimary, "Solo", 3)
	type copies = map[string]registry.Copy
	for _, c := range []struct {
		name                  string
		claim                 registry.Claim
		backup                *registry.Backup
		copies                copies
		primary, second, next cluster.Copy
	}{
		{name: "first start", copies: copies{"a": run("P", observe.RolePrimary, "", 1)},
			primary: cluster.Copy{Host: "a", State: cluster.Starting}},
		{name: "runs", claim: claim, copies: copies{"a": primary},
			primary: cluster.Copy{Host: "a", State: cluster.Running}},
		{name: "claimed, not yet reported", claim: claim,
			primary: cluster.Copy{Host: "a", State: cluster.Starting}},
		{name: "killed", claim: claim, copies: copies{"a": end(primary, control.EndKilled)},
			primary: cluster.Copy{Host: "a", State: cluster.Dead}},
		{name: "powered off", claim: claim, copies: copies{"a": end(primary, control.EndOff)},
			primary: cluster.Copy{Host: "a", State: cluster.PoweredOff}},
		{name: "both powered off", claim: claim, backup: order, copies: copies{"a": end(primary, control.EndOff), "b": end(run("B", observe.RoleBackup, "", 4), control.EndOff)},
			primary: cluster.Copy{Host: "a", State: cluster.PoweredOff}, second: cluster.Copy{Host: "b", State: cluster.PoweredOff}},
		{name: "started again after power off", claim: claim, copies: copies{"a": end(primary, control.EndOff), "c": run("N", observe.RolePrimary, "", 4)},
			primary: cluster.Copy{Host: "c", State: cluster.Starting}},
		{name: "cold restart elsewhere", claim: claim, copies: copies{"a": end(primary, control.EndKilled), "c": run("N", observe.RolePrimary, "", 4)},
			primary: cluster.Copy{Host: "a", State: cluster.Dead}, next: cluster.Copy{Host: "c", State: cluster.Starting}},
		{name: "backup ordered", claim: claim, backup: order, copies: copies{"a": primary},
			primary: cluster.Copy{Host: "a", State: cluster.Running}, second: cluster.Copy{Host: "b", State: cluster.Cloning}},
		{name: "protected", claim: claim, backup: order, copies: copies{"a": run("P", observe.RolePrimary, "Protected", 3), "b": run("B", observe.RoleBackup, "Replaying", 4)},
			primary: cluster.Copy{Host: "a", State: cluster.Running}, second: cluster.Copy{Host: "b", State: cluster.Protected}},
		{name: "backup dead", claim: claim, backup: order, copies: copies{"a": run("P", observe.RolePrimary, "Claiming", 3), "b": end(run("B", observe.RoleBackup, "", 4), control.EndKilled)},
			primary: cluster.Copy{Host: "a", State: cluster.Running}, second: cluster.Copy{Host: "b", State: cluster.Dead}},
		{name: "claimed since", claim: registry.Claim{Epoch: 4, Owner: "P", Node: "a"}, backup: order, copies: copies{"a": run("P", observe.RolePrimary, "Protected", 3), "b": run("B", observe.RoleBackup, "Replaying", 4)},
			primary: cluster.Copy{Host: "a", State: cluster.Running}, second: cluster.Copy{Host: "b", State: cluster.Lost}},
		{name: "backup lost", claim: claim, backup: &over, copies: copies{"a": primary, "b": run("B", observe.RoleBackup, "Replaying", 3)},
			primary: cluster.Copy{Host: "a", State: cluster.Running}, second: cluster.Copy{Host: "b", State: cluster.Lost}},
		{name: "failover: the old primary is silent", claim: registry.Claim{Epoch: 4, Owner: "B", Node: "b"}, backup: order,
			copies:  copies{"a": run("P", observe.RolePrimary, "Protected", 3), "b": run("B", observe.RoleBackup, "Solo", 4)},
			primary: cluster.Copy{Host: "b", State: cluster.Running}, second: cluster.Copy{Host: "a", State: cluster.Lost}},
		{name: "failover: the old primary ended", claim: registry.Claim{Epoch: 4, Owner: "B", Node: "b"}, backup: order,
			copies:  copies{"a": end(primary, control.EndHalted), "b": run("B", observe.RoleBackup, "Fencing", 4)},
			primary: cluster.Copy{Host: "b", State: cluster.Starting}},
	} {
		s := &registry.Snapshot{Claims: map[string]registry.Claim{"vm": c.claim}, Copies: map[string]map[string]registry.Copy{"vm": c.copies},
			States: map[string]registry.State{"vm": {Backup: c.backup, Memory: 1}}}
		in := observe.InstanceOf(s, registry.VM{Name: "vm"})
		if in.Primary != c.primary || in.Backup != c.second || in.Next != c.next {
			t.Errorf("%s: primary %v, backup %v, next %v; want %v, %v, %v", c.name, in.Primary, in.Backup, in.Next, c.primary, c.second, c.next)
		}
	}
	// Failures count until the operator's next word.
	for told, want := range map[int64]int{0: 4, 99: 4, 100: 0, 101: 0} {
		s := &registry.Snapshot{Claims: map[string]registry.Claim{"vm": claim}, States: map[string]registry.State{"vm": {Failures: 4, FailedAt: 100}}}
		if in := observe.InstanceOf(s, registry.VM{Name: "vm", Told: told}); in.Failures != want {
			t.Errorf("%d failures at 100 after a word at %d, want %d", in.Failures, told, want)
		}
	}
	// The claim of a VM that was deleted says nothing of a new one of that name.
	s := &registry.Snapshot{Claims: map[string]registry.Claim{"vm": claim}, Copies: map[string]map[string]registry.Copy{}}
	if in := observe.InstanceOf(s, registry.VM{Name: "vm"}); in.Epoch != 3 || in.Primary.State != cluster.NoCopy {
		t.Errorf("%+v", in)
	}
}

// A host that had a VM's backup may try again to take its epoch for new disks, if etcd did not answer the first time.
func TestHasEnded(t *testing.T) {
	off := func(token, role string, epoch uint64) registry.Copy {
		return registry.Copy{Token: token, Role: role, Epoch: epoch, End: control.EndOff}
	}
	s := &registry.Snapshot{
		Claims: map[string]registry.Claim{"vm": {Epoch: 3, Owner: "P", Node: "a"}},
		States: map[string]registry.State{"vm": {Backup: &registry.Backup{Host: "b", Token: "B", Owner: "P", Epoch: 3}, Memory: 1}},
		Copies: map[string]map[string]registry.Copy{"vm": {"a": off("P", observe.RolePrimary, 3), "b": off("B", observe.RoleBackup, 3)}},
	}
	vm := registry.VM{Name: "vm"}
	if !observe.HasEnded(s, vm, "b", "F") {
		t.Error("it has not ended")
	}
	s.Copies["vm"]["b"] = off("F", observe.RolePrimary, 4)
	if !observe.HasEnded(s, vm, "b", "F") {
		t.Error("it has not ended when b tries again")
	}
	if observe.HasEnded(s, vm, "c", "G") {
		t.Error("it has ended for c too, which can't know what b's backup does")
	}
	s.Copies["vm"]["a"] = registry.Copy{Token: "P", Role: observe.RolePrimary, Epoch: 3, State: "Solo", Alive: true}
	if observe.HasEnded(s, vm, "b", "F") {
		t.Error("it has ended while a runs it")
	}
}

// The address of a guest that says nothing outlives the host that has seen it: each host notes what
// the primary's knows.
func TestGuestOf(t *testing.T) {
	s := &registry.Snapshot{Claims: map[string]registry.Claim{"vm": {Node: "a"}}, Copies: map[string]map[string]registry.Copy{"vm": {"a": {Guest: "10.0.0.5"}}}}
	noted := observe.GuestOf(s, "vm", "b")
	s.Claims["vm"], s.Copies["vm"] = registry.Claim{Node: "b"}, map[string]registry.Copy{"b": {Guest: noted}}
	if got := observe.GuestOf(s, "vm", "b"); got != "10.0.0.5" {
		t.Errorf("after a failover it is %q", got)
	}
}

// A start that its daemon has recorded, and has not survived, is not mistaken for a guest that has powered off.
func TestInterruptedStart(t *testing.T) {
	v := registry.VM{Name: "db", Power: true, Revision: 2, Asked: 2}
	s := &registry.Snapshot{Claims: map[string]registry.Claim{"db": {Epoch: 1, Owner: "F", Node: "a"}}, Alive: map[string]registry.Alive{"a": {Boot: "second"}},
		Copies: map[string]map[string]registry.Copy{"db": {"a": {Token: "F", Epoch: 1, End: control.EndOff}}}}
	for epoch, on := range map[uint64]bool{1: false, 2: true} {
		s.States = map[string]registry.State{"db": {Epoch: epoch, Revision: 2, StartedOn: "a", StartedIn: "first"}}
		if observe.IsOn(s, v) != on {
			t.Errorf("after a start for epoch %d, the VM should run: %v", epoch, !on)
		}
	}
}

// The status names the label that a server lacks, and does not speak of a label if the server has yet to report its drive.
func TestWhyNoHost(t *testing.T) {
	v := registry.VM{Name: "db", Spec: vmspec.Parse(client.Spec{Labels: []string{"ssd"}, Disks: []client.Disk{"replicated:0123456789ab"}})}
	s := &registry.Snapshot{Nodes: []client.Node{{Name: "a"}, {Name: "b", Labels: []string{"ssd"}}, {Name: "down"}, {Name: "w", Witness: true}},
		Alive: map[string]registry.Alive{"a": {}, "b": {}}, Storage: map[string]registry.Storage{"a": {}}}
	if got, want := observe.WhyNoHost(s, v), `a lacks "ssd"; b has not reported its drive for replicated disks yet`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
