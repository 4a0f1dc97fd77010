// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// An operator may start from a stale copy only if no current one is there, and is told what it costs.
func TestStaleStart(t *testing.T) {
	s, v := recordstest.WithCopies(map[string][]registry.Claim{"a": recordstest.Claims(5, "P"), "b": recordstest.Claims(4, "O"), "c": nil})
	if err := staleStartable(s, v, "b"); err == nil || !strings.Contains(err.Error(), "on a is current") {
		t.Errorf("while a is up: %v", err)
	}
	delete(s.Alive, "a")
	if err := staleStartable(s, v, "b"); err != nil || !strings.Contains(observe.WhereDisksAre(s, v), "--from-stale b") {
		t.Errorf("while a is down: %v; %s", err, observe.WhereDisksAre(s, v))
	}
	if stale, mixed := lossOf(s, v, "b"), lossOf(s, v, "c"); !strings.Contains(stale, "after that is lost") || !strings.Contains(mixed, "may be damaged") {
		t.Errorf("%s\n%s", stale, mixed)
	}
}

// A copy is deleted without being asked only when two other hosts have current ones.
func TestPruning(t *testing.T) {
	lh, rc := recordstest.Host(t, "c")
	sg := NewStorage(lh, rc, nil, processes.NewTable(lh, rc, nil, nil), nil, tasks.NewRunner(lh, rc, nil))
	s, _ := recordstest.WithCopies(map[string][]registry.Claim{"a": recordstest.Claims(5, "P"), "b": recordstest.Claims(4, "O"), "c": recordstest.Claims(3, "N")})
	s.Discards = map[string]registry.Discard{recordstest.Disk: {}}
	if why := sg.whyUnneeded(s, "db", recordstest.Disk); why != "" {
		t.Errorf("with one current copy, and the VM still there: %s", why)
	}
	s, _ = recordstest.WithCopies(map[string][]registry.Claim{"a": recordstest.Claims(5, "P"), "b": recordstest.Claims(5, "P"), "c": recordstest.Claims(3, "N")})
	if sg.whyUnneeded(s, "db", recordstest.Disk) == "" {
		t.Error("a third copy is kept")
	}
	s.VMs = nil
	if why := sg.whyUnneeded(s, "db", recordstest.Disk); why != "" {
		t.Errorf("of a VM that was deleted without its disks: %s", why)
	}
}

// A refusal to attach a disk sends the operator only to hosts that still have it.
func TestAttachNamesHolders(t *testing.T) {
	files := map[string]registry.DiskFiles{"db": {Disks: map[string]registry.DiskFile{recordstest.Disk: {}}}}
	s := &registry.Snapshot{Nodes: []client.Node{{Name: "a"}, {Name: "b"}}, Alive: map[string]registry.Alive{"b": {}}, Storage: map[string]registry.Storage{"a": {VMs: files}}}
	detached := client.DetachedDisk{Disk: recordstest.Disk, Hosts: []string{"a", "b"}}
	for _, want := range []string{"is on a: start db", "no host of the cluster has"} {
		if _, err := new(Filler).attachHost(s, registry.VM{Name: "db"}, "", detached); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
		clear(s.Storage)
	}
}

// Disks count as rolled back only if their generation has fallen within one series.
func TestRolledBackDisks(t *testing.T) {
	files := func(series, count uint64) registry.DiskFiles {
		return registry.DiskFiles{Disks: map[string]registry.DiskFile{"d": {Series: series, Count: count}}}
	}
	for now, want := range map[[2]uint64]bool{{1, 4}: true, {1, 5}: false, {1, 6}: false, {3, 1}: false, {0, 0}: false} {
		if got := files(now[0], now[1]).EarlierThan(files(1, 5)); got != want {
			t.Errorf("series %d and count %d after series 1 and count 5: rolled back %v", now[0], now[1], got)
		}
	}
}

// A stale disk that only dead hosts have may be detached.
func TestDetachFromDeadHosts(t *testing.T) {
	s, v := recordstest.WithCopies(map[string][]registry.Claim{"b": recordstest.Claims(4, "O")})
	if checkDetach(s, v, recordstest.Disk) == nil {
		t.Error("a disk without a current copy is detached")
	}
	if s.Nodes[1].Dead = "confirmed"; checkDetach(s, v, recordstest.Disk) != nil {
		t.Error("a disk that only a dead host has stays attached")
	}
}

// An abandoned move takes only its own incomplete copy with it, and only while the current one is in reach.
func TestLeftByMove(t *testing.T) {
	s, v := recordstest.WithCopies(map[string][]registry.Claim{"a": recordstest.Claims(5, "P"), "b": nil, "c": recordstest.Claims(3, "Q")})
	s.Copies, v.FT = map[string]map[string]registry.Copy{"db": {"a": {Alive: true}}}, false
	left := func(to, over string) bool { v.Move = &client.Move{To: to, Over: over}; return leftByMove(s, v, to) }
	incomplete, moving, stale := left("b", "cancelled"), left("b", ""), left("c", "cancelled")
	if delete(s.Alive, "a"); !incomplete || moving || stale || left("b", "cancelled") {
		t.Errorf("deleted: the incomplete copy %v, during the move %v, the stale one %v, with a down %v", incomplete, moving, stale, left("b", "cancelled"))
	}
}
