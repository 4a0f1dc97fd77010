// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/node/bootfiles"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/snapshot"
)

// A restored cluster takes the newest copy only if it can be sure which one that is.
func TestNewestCopy(t *testing.T) {
	for name, c := range map[string]struct {
		marks map[string][]registry.Claim
		want  string
		why   string // if no copy is taken
	}{
		"both are current":      {map[string][]registry.Claim{"a": recordstest.Claims(5, "P"), "b": recordstest.Claims(5, "P")}, "a", ""},
		"b went on alone":       {map[string][]registry.Claim{"a": recordstest.Claims(5, "P"), "b": recordstest.Claims(6, "B")}, "b", ""},
		"a was being made":      {map[string][]registry.Claim{"a": nil, "b": recordstest.Claims(6, "B")}, "b", ""},
		"c came after a tie":    {map[string][]registry.Claim{"a": recordstest.Claims(6, "P"), "b": recordstest.Claims(6, "B"), "c": recordstest.Claims(7, "C")}, "c", ""},
		"both tried to claim":   {map[string][]registry.Claim{"a": recordstest.Claims(6, "P"), "b": recordstest.Claims(6, "B")}, "", "a and b both tried"},
		"one host is not there": {map[string][]registry.Claim{"a": recordstest.Claims(5, "P")}, "", "are missing"},
		"both were being made":  {map[string][]registry.Claim{"a": nil, "b": nil}, "", "no host has a complete set"},
	} {
		s, v := recordstest.WithCopies(c.marks)
		host, err := newestCopy(s, v, 1)
		if host != c.want || (err == nil) != (c.why == "") || err != nil && !strings.Contains(err.Error(), c.why) {
			t.Errorf("%s: %q, %v; want %q, %q", name, host, err, c.want, c.why)
		}
	}
}

// The disks of a clone have names like those of its VM.
func TestBesideDisk(t *testing.T) {
	for _, c := range []struct {
		disk   string
		number int
		want   string
	}{
		{"nbd://s/web", 0, "nbd://s/shop"},
		{"nbd://s:1/web-data", 1, "nbd://s:1/shop-data"},
		{"nbds://s/root?tls-certificates=/etc/x", 0, "nbds://s/shop?tls-certificates=/etc/x"},
		{"nbd://s/data", 1, "nbd://s/shop-1"},
	} {
		if got := besideDisk(c.disk, "web", "shop", c.number); got != c.want {
			t.Errorf("%s: %s, want %s", c.disk, got, c.want)
		}
	}
}

// The seed takes the place of an empty drive if the machine is full, and never that of a disk.
func TestRoomForSeed(t *testing.T) {
	spec := func(last string) *vmspec.Spec {
		return new(vmspec.Parse(client.Spec{Network: "tap:t0", Disks: []client.Disk{"1", "2", "3", "4", "5", client.Disk(last)}, Pins: &client.Pins{Seed: recordstest.SumOf("seed")}}))
	}
	if s := spec(client.EmptyDrive); makeRoomForSeed(s) != nil || len(s.Disks) != 5 {
		t.Errorf("disks %v", s.Disks)
	}
	if makeRoomForSeed(spec("6")) == nil {
		t.Error("six disks and a seed are accepted")
	}
}

// The newest whole copy is adopted, and no older one while the newest is out of reach.
func TestNewestLeftover(t *testing.T) {
	const disk = "replicated:0123456789ab"
	copyOf := func(epoch uint64, owner string, incomplete bool) registry.Storage {
		return registry.Storage{VMs: map[string]registry.DiskFiles{"old": {Disks: map[string]registry.DiskFile{disk: {}}, Claims: []registry.Claim{{Epoch: epoch, Owner: owner}}, Incomplete: incomplete}}}
	}
	for name, c := range map[string]struct {
		a, b     registry.Storage
		up, want string
	}{
		"the winner of the claim":   {copyOf(5, "loser", false), copyOf(5, "P", false), "ab", "b"},
		"the later epoch":           {copyOf(2, "P", false), copyOf(3, "P", false), "ab", "b"},
		"the whole copy":            {copyOf(2, "P", false), copyOf(3, "P", true), "ab", "a"},
		"a current copy that is up": {copyOf(5, "P", false), copyOf(5, "P", false), "b", "b"},
		"the newest is down":        {copyOf(2, "P", false), copyOf(5, "P", false), "a", ""},
	} {
		s := &registry.Snapshot{Nodes: []client.Node{{Name: "a"}, {Name: "b"}}, Alive: map[string]registry.Alive{},
			Claims: map[string]registry.Claim{"old": {Epoch: 5, Owner: "P"}}, Storage: map[string]registry.Storage{"a": c.a, "b": c.b}}
		for _, host := range c.up {
			s.Alive[string(host)] = registry.Alive{}
		}
		if got, err := newestLeftover(s, []string{disk}); got.host != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%s: %q, %v", name, got.host, err)
		}
	}
}

// A stream can't make a VM boot a file of the host, or use a disk that exists.
func TestHostileDefinition(t *testing.T) {
	cache, sum := bootfiles.NewCache(&local.Host{Options: local.Options{State: "/state"}}, nil, nil, nil), strings.Repeat("a", 64)
	imported := func(s client.Spec) (*snapshots.Definition, error) {
		b, err := json.Marshal(snapshots.Definition{Spec: vmspec.Parse(s)})
		if err != nil {
			t.Fatal(err)
		}
		return (&Creator{cache: cache}).importedDefinition(snapshot.Header{Definition: b}, "web")
	}
	for _, s := range []client.Spec{
		{Kernel: "/secret"},
		{Kernel: "/kernel", Initrd: "/secret", Pins: &client.Pins{Kernel: sum}},
		{Kernel: "/kernel", Pins: &client.Pins{Kernel: "../../secret"}},
		{Kernel: "/kernel", Pins: &client.Pins{Kernel: sum}, Disks: make([]client.Disk, 1000)},
	} {
		if _, err := imported(s); !errors.Is(err, snapshot.ErrStream) {
			t.Errorf("%.100v: %v", s, err)
		}
	}
	d, err := imported(client.Spec{Kernel: "/secret", Pins: &client.Pins{Kernel: sum}, Disks: []client.Disk{"block:/dev/theirs", "nbd://store/theirs"}})
	if err != nil {
		t.Fatal(err)
	}
	p := importPlan{vm: registry.VM{Spec: d.Spec}}
	if _, err := p.chooseDisks(nil, map[int]uint64{0: 512}); err != nil {
		t.Fatal(err)
	}
	if b, _ := json.Marshal(p.vm); bytes.Contains(b, []byte("secret")) || bytes.Contains(b, []byte("theirs")) {
		t.Errorf("the VM is %s", b)
	}
	if err := cache.ImportBootFiles(*d.Spec.Pins, t.TempDir()); !errors.Is(err, snapshot.ErrStream) {
		t.Errorf("a boot file that is not in the stream: %v", err)
	}
}

// An import must not add its snapshot to a VM that is about to go, and then report success without a VM.
func TestImportWhileDeleted(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		s := &registry.Snapshot{VMs: []registry.VM{{Name: "db", Deleted: deleted}}}
		plan, err := (&Creator{}).planImport(t.Context(), s, client.ImportRequest{}, &client.Imported{VM: "db"}, &snapshots.Definition{}, snapshot.Header{VM: "db"})
		if plan != nil || client.VMExists.Is(err) != deleted {
			t.Errorf("with Deleted %v, the import plans %v and returns %v", deleted, plan, err)
		}
	}
}
