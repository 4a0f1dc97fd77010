// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/image"
)

// imageHost is a daemon with an image store of its own.
type imageHost struct {
	*client.Client
	node *Node
}

// joinImageHost adds a host to the cluster of d.
func joinImageHost(d *storeBed, name string) imageHost {
	t, dir := d.t, filepath.Join(d.state, "..", "..", name)
	t.Helper()
	n, err := New(local.Options{State: filepath.Join(dir, "s"), Run: filepath.Join(dir, "r"), Images: t.TempDir(), Memory: 1 << 30, Versions: []uint32{1}, Log: slog.New(slog.DiscardHandler)})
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
	h := imageHost{client.NewClient(n.local.Run), n}
	recordstest.Eventually(t, name+" answers", func() bool { _, err := h.Info(ctx); return err == nil })
	token, err := d.Token(ctx)
	if err == nil {
		err = h.Join(ctx, client.JoinRequest{Token: token, Name: name, Address: "127.0.0.1", Port: ports(t, 3)})
	}
	if err != nil {
		t.Fatal(err)
	}
	recordstest.Eventually(t, "all hosts are up", func() bool {
		list, err := h.Nodes(ctx)
		return err == nil && !slices.ContainsFunc(list, func(i client.NodeInfo) bool { return i.State != "up" })
	})
	return h
}

// build makes an image whose kernel, seed and disk all tell its version.
func (h imageHost) build(t *testing.T, name, version string) {
	t.Helper()
	dir := filepath.Join(h.node.local.Images, name)
	manifest := fmt.Sprintf(`{"format": 1, "architecture": "amd64", "disk_size": %d, "sha256": {"kernel": %q, "seed.iso": %q}}`, 2<<20, recordstest.SumOf("kernel "+version), recordstest.SumOf("seed "+version))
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
	img, err := image.OpenBoot(h.node.cache.PinnedSpec(vmspec.Parse(v.Spec)).Image)
	if err != nil {
		return false
	}
	kernel, _ := os.ReadFile(img.Kernel)
	seed, _ := os.ReadFile(h.node.cache.SeedPath(vmspec.Parse(v.Spec)))
	return string(kernel) == "kernel "+version && string(seed) == "seed "+version
}

// An image on one host is enough for a VM that is created on another. Every host boots that image,
// whatever it has or later builds under the same name, until the VM is pinned again.
func TestImagesTravel(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	b, c := joinImageHost(d, "b"), joinImageHost(d, "c")
	create := func(on *client.Client, vm string) error {
		return on.Create(ctx, client.CreateRequest{Name: vm, Spec: client.Spec{Image: "db", CPUs: 1, Memory: 64 << 20, Disks: []client.Disk{client.Disk(d.at + vm)}, Sizes: []uint64{4 << 20}}})
	}
	bothBoot := func(vm, version string) {
		t.Helper()
		recordstest.Eventually(t, "b and c boot version "+version+" for "+vm, func() bool { return b.boots(ctx, vm, version) && c.boots(ctx, vm, version) })
	}
	d.refused(d.Create(ctx, client.CreateRequest{Name: "vm", Start: true, Spec: client.Spec{Image: "db", CPUs: 1, Memory: 64 << 20}}), "no host that runs VMs has the image db")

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
	if kernel, _ := os.ReadFile(filepath.Join(b.node.local.Images, "db", "kernel")); string(kernel) != "kernel 1" {
		t.Errorf("b's own image has the kernel %q now", kernel)
	}

	// The image is rebuilt on the host that it came from, and a cached file is damaged there.
	b.build(t, "db", "3")
	if err := os.WriteFile(b.node.cache.BootCache().Path(recordstest.SumOf("kernel 1")), []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	bothBoot("one", "1")

	if err := b.PinVM(ctx, "one", client.PinRequest{}); err != nil {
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
	path, cached := filepath.Join(t.TempDir(), "kernel"), filepath.Join(d.state, "boot", recordstest.SumOf("first"))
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
	if err := d.Create(ctx, client.CreateRequest{Name: "vm", Spec: client.Spec{Kernel: path, CPUs: 1, Memory: 64 << 20}}); err != nil {
		t.Fatal(err)
	}
	write("second")
	if err := os.Remove(cached); err != nil {
		t.Fatal(err)
	}
	recordstest.Eventually(t, "the status names the lost kernel", lacks)
	write("first")
	recordstest.Eventually(t, "the kernel is found again", func() bool { return !lacks() })
	if b, err := os.ReadFile(cached); string(b) != "first" {
		t.Errorf("the cache has %q, %v", b, err)
	}
	d.refused(d.Create(ctx, client.CreateRequest{Name: "net", Start: true, Spec: client.Spec{Kernel: path, CPUs: 1, Memory: 64 << 20, Network: "tap:t0,bridge=no-such-br"}}), "there is no bridge no-such-br")
}
