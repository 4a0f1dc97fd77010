// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/cluster"
	"tandem/image"
	"tandem/registry"
)

func sumOf(content string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(content))) }

// imageHost is a daemon with an image store of its own.
type imageHost struct {
	*Client
	node *Node
}

// joinImageHost adds a host to the cluster of d.
func joinImageHost(d *disks, name string) imageHost {
	t, dir := d.t, filepath.Join(d.state, "..", "..", name)
	t.Helper()
	n, err := New(Options{State: filepath.Join(dir, "s"), Run: filepath.Join(dir, "r"), Images: t.TempDir(), Memory: 1 << 30, Versions: []uint32{1}, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- n.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	h := imageHost{NewClient(n.opt.Run), n}
	eventually(t, name+" answers", func() bool { _, err := h.Info(ctx); return err == nil })
	token, err := d.Token(ctx)
	if err == nil {
		err = h.Join(ctx, JoinRequest{Token: token, Name: name, Address: "127.0.0.1", Port: ports(t, 3)})
	}
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "all hosts are up", func() bool {
		list, err := h.Nodes(ctx)
		return err == nil && !slices.ContainsFunc(list, func(i NodeInfo) bool { return i.State != "up" })
	})
	return h
}

// build makes an image whose kernel, seed and disk all tell its version.
func (h imageHost) build(t *testing.T, name, version string) {
	t.Helper()
	dir := filepath.Join(h.node.opt.Images, name)
	manifest := fmt.Sprintf(`{"format": 1, "architecture": "amd64", "disk_size": %d, "sha256": {"kernel": %q, "seed.iso": %q}}`, 2<<20, sumOf("kernel "+version), sumOf("seed "+version))
	err := os.MkdirAll(dir, 0o700)
	for file, b := range map[string][]byte{"kernel": []byte("kernel " + version), "seed.iso": []byte("seed " + version), "image.json": []byte(manifest), "disk.raw": whole("disk "+version, 2<<20)} {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, file), b, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// boots reports whether a replica on this host would be given the kernel and the seed of a version.
func (h imageHost) boots(ctx context.Context, vm, version string) bool {
	v, err := h.VM(ctx, vm)
	if err != nil {
		return false
	}
	img, err := image.OpenBoot(h.node.localSpec(v.Spec).Image)
	if err != nil {
		return false
	}
	kernel, _ := os.ReadFile(img.Kernel)
	seed, _ := os.ReadFile(h.node.seedPath(v.Spec))
	return string(kernel) == "kernel "+version && string(seed) == "seed "+version
}

// An image on one host is enough for a VM that is created on another. Every host boots that image,
// whatever it has or later builds under the same name, until the VM is pinned again.
func TestImagesTravel(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	b, c := joinImageHost(d, "b"), joinImageHost(d, "c")
	create := func(on *Client, vm string) error {
		return on.Create(ctx, CreateRequest{Name: vm, Spec: registry.Spec{Image: "db", CPUs: 1, Memory: 64 << 20, Disks: []registry.Disk{registry.Disk(d.at + vm)}, Sizes: []uint64{4 << 20}}})
	}
	bothBoot := func(vm, version string) {
		t.Helper()
		eventually(t, "b and c boot version "+version+" for "+vm, func() bool { return b.boots(ctx, vm, version) && c.boots(ctx, vm, version) })
	}
	d.refused(d.Create(ctx, CreateRequest{Name: "vm", Start: true, Spec: registry.Spec{Image: "db", CPUs: 1, Memory: 64 << 20}}), "no host that runs VMs has the image db")

	b.build(t, "db", "1")
	if err := create(c.Client, "one"); err != nil {
		t.Fatal(err)
	}
	d.holds("one", "disk 1")
	bothBoot("one", "1")
	if v, err := c.VM(ctx, "one"); err != nil || v.Spec.Arch != "amd64" {
		t.Errorf("the architecture is %q, %v; the image is for amd64", v.Spec.Arch, err)
	}

	c.build(t, "db", "2")
	d.refused(create(d.Client, "two"), "differs between b and c")
	if err := create(c.Client, "two"); err != nil {
		t.Fatal(err)
	}
	d.holds("two", "disk 2")
	bothBoot("two", "2")
	if kernel, _ := os.ReadFile(filepath.Join(b.node.opt.Images, "db", "kernel")); string(kernel) != "kernel 1" {
		t.Errorf("b's own image has the kernel %q now", kernel)
	}

	// The image is rebuilt on the host that it came from, and a cached file is damaged there.
	b.build(t, "db", "3")
	if err := os.WriteFile(b.node.bootCache().Path(sumOf("kernel 1")), []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	bothBoot("one", "1")

	if err := b.PinVM(ctx, "one", PinRequest{}); err != nil {
		t.Fatal(err)
	}
	bothBoot("one", "3")
	d.holds("one", "disk 1")
}

// A kernel given by path is kept by the hosts. If it is lost everywhere, the VM's status says so, and
// it is found again when the file is back.
func TestKernelIsKept(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	path, cached := filepath.Join(t.TempDir(), "kernel"), filepath.Join(d.state, bootDir, sumOf("first"))
	write := func(content string) {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	lacks := func() bool {
		v, _ := d.VM(ctx, "vm")
		return strings.Contains(v.Detail, "a can't run it: the host lacks the kernel "+path)
	}
	write("first")
	if err := d.Create(ctx, CreateRequest{Name: "vm", Spec: registry.Spec{Kernel: path, CPUs: 1, Memory: 64 << 20}}); err != nil {
		t.Fatal(err)
	}
	write("second")
	if err := os.Remove(cached); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the status names the lost kernel", lacks)
	write("first")
	eventually(t, "the kernel is found again", func() bool { return !lacks() })
	if b, err := os.ReadFile(cached); string(b) != "first" {
		t.Errorf("the cache has %q, %v", b, err)
	}
	d.refused(d.Create(ctx, CreateRequest{Name: "net", Start: true, Spec: registry.Spec{Kernel: path, CPUs: 1, Memory: 64 << 20, Network: "tap:t0,bridge=no-such-br"}}), "there is no bridge no-such-br")
}

// A bridge that some hosts lack is a warning, and one that all lack is an error. A silent host may have it.
func TestJudgeBridge(t *testing.T) {
	lacks, has, silent := finding{host: "a", Bridge: "no br0"}, finding{host: "b"}, finding{host: "b", err: errors.New("it is down")}
	for _, other := range []finding{has, silent} {
		if warnings, err := judgeBridge([]finding{lacks, other}); err != nil || len(warnings) != 1 || !strings.HasPrefix(warnings[0], "a ") {
			t.Errorf("%+v: %q, %v", other, warnings, err)
		}
	}
	if _, err := judgeBridge([]finding{lacks, lacks}); err == nil {
		t.Error("a bridge that no host has is accepted")
	}
}

// A VM does not start on a host that lacks its files, even if that host is preferred.
func TestLackingHostIsAvoided(t *testing.T) {
	alive := registry.Alive{CPUs: 2, Memory: 1 << 30, Free: 1 << 30, Versions: []uint32{1}}
	lacking := alive
	lacking.Lacks = map[string]string{"vm": "it lacks the kernel"}
	s := &registry.Snapshot{Nodes: []registry.Node{{Name: "a"}, {Name: "b"}}, Alive: map[string]registry.Alive{"a": lacking, "b": alive},
		VMs: []registry.VM{{Name: "vm", Revision: 1, Asked: 1, Power: true, Spec: registry.Spec{CPUs: 1, Memory: 64 << 20, Host: "a"}}}}
	d, _, err := (&Node{}).plan(s, time.Now(), nil)
	if err != nil || len(d.Actions) != 1 || d.Actions[0].Kind != cluster.StartPrimary || d.Actions[0].To != "b" {
		t.Errorf("%v, %v; want a start on b", d.Actions, err)
	}
}

// The seed takes the place of an empty drive if the machine is full, and never that of a disk.
func TestRoomForSeed(t *testing.T) {
	spec := func(last string) *registry.Spec {
		return &registry.Spec{Network: "tap:t0", Disks: []registry.Disk{"1", "2", "3", "4", "5", registry.Disk(last)}, Pins: &registry.Pins{Seed: sumOf("seed")}}
	}
	if s := spec(registry.EmptyDrive); makeRoomForSeed(s) != nil || len(s.Disks) != 5 {
		t.Errorf("disks %v", s.Disks)
	}
	if makeRoomForSeed(spec("6")) == nil {
		t.Error("six disks and a seed are accepted")
	}
}

// A VM gets no seed while a host's daemon is too old to attach it, and the operator is told.
func TestSeedAndOlderHosts(t *testing.T) {
	pins := registry.Pins{Seed: sumOf("seed")}
	if warnings := allowForOlderHosts("vm", &pins, olderHosts([]finding{{host: "a"}, {host: "b", err: errors.New("it is down")}})); warnings != nil || pins.Seed == "" {
		t.Errorf("without older hosts: %q, seed %q", warnings, pins.Seed)
	}
	if warnings := allowForOlderHosts("vm", &pins, olderHosts([]finding{{host: "b", err: missing("route", "")}})); len(warnings) != 2 || pins.Seed != "" {
		t.Errorf("with an older host: %q, seed %q", warnings, pins.Seed)
	}
}

// Files are removed when no VM has needed them at two sweeps in a row.
func TestSweepBootFiles(t *testing.T) {
	cache := image.BootCache{Dir: t.TempDir(), Limit: 1000}
	manifest := fmt.Sprintf(`{"sha256": {"kernel": %q}}`, sumOf("kernel"))
	for _, content := range []string{manifest, "kernel", "unused"} {
		if err := cache.Put(sumOf(content), strings.NewReader(content)); err != nil {
			t.Fatal(err)
		}
	}
	var b bootFiles
	for _, stays := range []bool{true, false} {
		err := b.sweep(cache, []registry.VM{{Spec: registry.Spec{Pins: &registry.Pins{Image: sumOf(manifest)}}}})
		if err != nil || !cache.Has(sumOf(manifest)) || !cache.Has(sumOf("kernel")) || cache.Has(sumOf("unused")) != stays {
			t.Errorf("the unused file should stay: %v; %v", stays, err)
		}
	}
}

// The daemon copies no file for a VM that the user of the replicas could not read.
func TestAccountOpen(t *testing.T) {
	dir, err := os.MkdirTemp("", "tdm")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	path, a := filepath.Join(dir, "initrd"), &account{name: "tandem", uid: 54321, gid: 54321}
	for _, c := range []struct {
		dir, file os.FileMode
		ok        bool
	}{{0o755, 0o644, true}, {0o755, 0o640, false}, {0o700, 0o644, false}} {
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Chmod(path, c.file), os.Chmod(dir, c.dir)); err != nil {
			t.Fatal(err)
		}
		f, err := a.open(path)
		f.Close()
		if (err == nil) != (c.ok && a.passes(os.TempDir()) == nil) {
			t.Errorf("directory %v, file %v: %v", c.dir, c.file, err)
		}
	}
}
