// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"strings"
	"testing"

	"tandem/registry"
)

const testDisk = "replicated:0123456789ab"

// withCopies is a cluster of hosts a, b and c in which a owns epoch 5 of the VM db. Each host with
// an entry has a copy of its disk, whose mark names those claims.
func withCopies(marks map[string][]registry.Claim) (*registry.Snapshot, registry.VM) {
	v := registry.VM{Name: "db", FT: true, Spec: registry.Spec{Disks: []registry.Disk{testDisk}, Sizes: []uint64{1 << 30}}}
	s := &registry.Snapshot{VMs: []registry.VM{v}, Claims: map[string]registry.Claim{"db": {Epoch: 5, Owner: "P", Node: "a"}},
		Alive: map[string]registry.Alive{}, Storage: map[string]registry.Storage{}}
	for _, h := range []string{"a", "b", "c"} {
		s.Nodes, s.Alive[h] = append(s.Nodes, registry.Node{Name: h}), registry.Alive{}
		if claims, has := marks[h]; has {
			files := registry.DiskFiles{Disks: map[string]registry.DiskFile{testDisk: {Size: 1 << 30}}, Claims: claims, Incomplete: claims == nil}
			s.Storage[h] = registry.Storage{VMs: map[string]registry.DiskFiles{"db": files}}
		}
	}
	return s, v
}

func claims(epoch uint64, owner string) []registry.Claim {
	return []registry.Claim{{Epoch: epoch, Owner: owner}}
}

// A copy is current only if its mark names both the epoch and the owner of the VM's claim, and no
// disk is missing.
func TestCurrentHosts(t *testing.T) {
	s, v := withCopies(map[string][]registry.Claim{"a": claims(5, "P"), "b": claims(5, "loser"), "c": claims(4, "P")})
	if got := currentHosts(s, v); !slices.Equal(got, []string{"a"}) {
		t.Errorf("current: %v", got)
	}
	v.Spec.Disks = append(v.Spec.Disks, "replicated:ffffffffffff")
	if got := currentHosts(s, v); got != nil {
		t.Errorf("current although a disk is missing: %v", got)
	}
}

// An operator may start from a stale copy only if no current one is there, and is told what it costs.
func TestStaleStart(t *testing.T) {
	s, v := withCopies(map[string][]registry.Claim{"a": claims(5, "P"), "b": claims(4, "O"), "c": nil})
	if err := staleStartable(s, v, "b"); err == nil || !strings.Contains(err.Error(), "on a is current") {
		t.Errorf("while a is up: %v", err)
	}
	delete(s.Alive, "a")
	if err := staleStartable(s, v, "b"); err != nil || !strings.Contains(whereDisksAre(s, v), "--from-stale b") {
		t.Errorf("while a is down: %v; %s", err, whereDisksAre(s, v))
	}
	if stale, mixed := lossOf(s, v, "b"), lossOf(s, v, "c"); !strings.Contains(stale, "after that is lost") || !strings.Contains(mixed, "may be damaged") {
		t.Errorf("%s\n%s", stale, mixed)
	}
}

// A restored cluster takes the newest copy only if it can be sure which one that is.
func TestNewestCopy(t *testing.T) {
	for name, c := range map[string]struct {
		marks map[string][]registry.Claim
		want  string
		why   string // if no copy is taken
	}{
		"both are current":      {map[string][]registry.Claim{"a": claims(5, "P"), "b": claims(5, "P")}, "a", ""},
		"b went on alone":       {map[string][]registry.Claim{"a": claims(5, "P"), "b": claims(6, "B")}, "b", ""},
		"a was being made":      {map[string][]registry.Claim{"a": nil, "b": claims(6, "B")}, "b", ""},
		"c came after a tie":    {map[string][]registry.Claim{"a": claims(6, "P"), "b": claims(6, "B"), "c": claims(7, "C")}, "c", ""},
		"both tried to claim":   {map[string][]registry.Claim{"a": claims(6, "P"), "b": claims(6, "B")}, "", "a and b both tried"},
		"one host is not there": {map[string][]registry.Claim{"a": claims(5, "P")}, "", "are missing"},
		"both were being made":  {map[string][]registry.Claim{"a": nil, "b": nil}, "", "no host has a complete set"},
	} {
		s, v := withCopies(c.marks)
		host, err := newestCopy(s, v, 1)
		if host != c.want || (err == nil) != (c.why == "") || err != nil && !strings.Contains(err.Error(), c.why) {
			t.Errorf("%s: %q, %v; want %q, %q", name, host, err, c.want, c.why)
		}
	}
}

// A copy is deleted without being asked only when two other hosts have current ones.
func TestPruning(t *testing.T) {
	n := &Node{set: &settings{Name: "c"}}
	s, _ := withCopies(map[string][]registry.Claim{"a": claims(5, "P"), "b": claims(4, "O"), "c": claims(3, "N")})
	s.Discards = map[string]registry.Discard{testDisk: {}}
	if why := n.whyUnneeded(s, "db", testDisk); why != "" {
		t.Errorf("with one current copy, and the VM still there: %s", why)
	}
	s, _ = withCopies(map[string][]registry.Claim{"a": claims(5, "P"), "b": claims(5, "P"), "c": claims(3, "N")})
	if n.whyUnneeded(s, "db", testDisk) == "" {
		t.Error("a third copy is kept")
	}
	s.VMs = nil
	if why := n.whyUnneeded(s, "db", testDisk); why != "" {
		t.Errorf("of a VM that was deleted without its disks: %s", why)
	}
}

// Disks with which no copy could start are refused when the VM is made.
func TestCheckDisk(t *testing.T) {
	for disk, says := range map[string]string{
		"replicated": "", "replicated,flush=one": "", testDisk: "", "nbd://h/x,reads=backup,writers=many": "", "block:/dev/sdb,io=direct": "",
		"nbd://h/x,mode=replicated": "--disk replicated", "block:/dev/sdb,flush=both": "--disk replicated", "nbd://h/x,io=direct": "not an option",
		"block:/dev/sdb,writers=many": "not an option", "replicated,reads=everything": "not an option", "nbd:///x": "host is missing",
		"nbd://h/x@3": "epoch", "replicated:../../x": "cannot use a local file", "/srv/x.raw,mode=replicated": "give replicated",
	} {
		if err := checkDisk(registry.Disk(disk)); (err == nil) != (says == "") || err != nil && !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v, want %q", disk, err, says)
		}
	}
}
