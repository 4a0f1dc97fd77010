// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/snapshot"
	"tandem/internal/services/store"
)

// storeBed is a cluster of one host, and a store with a folder.
type storeBed struct {
	*client.Client
	t     *testing.T
	state string // of the host
	dir   string // of the store
	at    string // the store
}

func newDisksTest(t *testing.T) *storeBed {
	t.Helper()
	dir, err := os.MkdirTemp("", "tdm")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	d := &storeBed{t: t, state: filepath.Join(dir, "a", "s"), dir: t.TempDir()}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d.at = "nbd://" + ln.Addr().String() + "/"
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() { _ = store.Serve(ctx, ln, store.Config{Folder: d.dir}); close(ended) }()
	t.Cleanup(func() { stop(); <-ended })
	d.Client, _ = runDaemon(t, dir, "a")
	if _, err := d.Init(t.Context(), client.InitRequest{Name: "a", Address: "127.0.0.1", Port: ports(t, 3)}); err != nil {
		t.Fatal(err)
	}
	return d
}

// image makes one whose disk has a content.
func (d *storeBed) image(content string) (path string) {
	d.t.Helper()
	path = d.t.TempDir()
	manifest := fmt.Sprintf(`{"format": 1, "architecture": "riscv64", "append": "", "disk_size": %d, "sha256": {"kernel": "%x"}}`, 1<<20, sha256.Sum256(nil))
	for name, b := range map[string][]byte{"kernel": nil, "image.json": []byte(manifest), "disk.raw": whole(content, 1<<20)} {
		if err := os.WriteFile(filepath.Join(path, name), b, 0o600); err != nil {
			d.t.Fatal(err)
		}
	}
	return path
}

func whole(content string, size int) []byte {
	return append([]byte(content), make([]byte, size-len(content))...)
}

// holds waits until the disk of a VM is whole, and checks it.
func (d *storeBed) holds(vm, content string) {
	d.t.Helper()
	recordstest.Eventually(d.t, "the disk of "+vm+" is whole", func() bool {
		v, err := d.VM(d.t.Context(), vm)
		if v.Filling != nil && v.Filling.Over != "" {
			d.t.Fatal(v.Filling.Over)
		}
		return err == nil && v.Filling == nil
	})
	if b, err := os.ReadFile(filepath.Join(d.dir, vm+".raw")); err != nil || !bytes.Equal(b, whole(content, len(b))) || len(b) < 2<<20 {
		d.t.Errorf("the disk of %s begins with %.20q, %v; want %q", vm, b, err, content)
	}
}

func (d *storeBed) refused(err error, why string) {
	d.t.Helper()
	if err == nil || !strings.Contains(err.Error(), why) {
		d.t.Errorf("%v; want %q", err, why)
	}
}

// A new VM gets the disk that it was told to have, with what its image has; a clone gets one of its
// own, a template stays off, and a snapshot brings back what a disk held.
func TestDisks(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	create := func(name string, size uint64) error {
		return d.Create(ctx, client.CreateRequest{Name: name, Spec: client.Spec{Image: d.image("image"), CPUs: 1, Memory: 64 << 20, Disks: []client.Disk{client.Disk(d.at + name), client.EmptyDrive}, Sizes: []uint64{size}}})
	}
	d.refused(create("web", 0), "--disk-size")
	d.refused(create("web", 512<<10), "too small")
	if left, err := os.ReadDir(d.dir); err != nil || len(left) > 0 {
		t.Errorf("left is %v, %v", left, err)
	}
	if err := create("web", 2<<20); err != nil {
		t.Fatal(err)
	}
	d.holds("web", "image")
	d.refused(d.Resize(ctx, "web", client.ResizeRequest{Bytes: 1 << 20}), "cannot shrink")
	if err := d.Resize(ctx, "web", client.ResizeRequest{Bytes: 3 << 20}); err != nil {
		t.Errorf("a disk of a VM that is off: %v", err)
	}

	off, err := d.TakeSnapshot(ctx, "web")
	if err != nil {
		t.Fatal(err)
	}
	recordstest.Eventually(t, "a snapshot of a VM that is off", func() bool {
		list, err := d.Snapshots(ctx, "web")
		return err == nil && len(list) == 1 && list[0].Name == off.Name && list[0].State == client.SnapshotWhole
	})
	if err := d.Clone(ctx, "web", client.CloneRequest{Name: "old", Snapshot: off.Name}); err != nil {
		t.Fatal(err)
	}
	d.holds("old", "image")
	if _, err := snapshot.Open(filepath.Join(d.state, local.SnapshotsDir, "web", off.Name)); !errors.Is(err, snapshot.ErrOff) {
		t.Errorf("its machine: %v", err)
	}

	if err := d.Clone(ctx, "web", client.CloneRequest{Name: "shop"}); err != nil {
		t.Fatal(err)
	}
	d.holds("shop", "image")
	d.refused(d.Clone(ctx, "web", client.CloneRequest{Name: "shop"}), "already")
	d.refused(d.Clone(ctx, "web", client.CloneRequest{Name: "new", Disks: []client.Disk{client.Disk(d.at + "shop")}}), "already")
	d.refused(d.Clone(ctx, "web", client.CloneRequest{Name: "new", Disks: []client.Disk{client.Disk(d.at + "new"), client.Disk(d.at + "more")}}), "one too many")

	if err := d.SetTemplate(ctx, "web", true); err != nil {
		t.Fatal(err)
	}
	yes := true
	d.refused(d.ChangeVM(ctx, "web", client.VMChange{Power: &yes}), "is a template")
	if err := d.Clone(ctx, "web", client.CloneRequest{Name: "third"}); err != nil {
		t.Fatal(err)
	}
	d.holds("third", "image")

	const name = "20260102-030405.678"
	folder := filepath.Join(d.state, local.SnapshotsDir, "shop")
	if err := os.Mkdir(folder, 0o700); err != nil {
		t.Fatal(err)
	}
	for suffix, b := range map[string][]byte{".disk0": whole("snapshot", 1<<20), ".machine": nil} {
		if err := os.WriteFile(filepath.Join(folder, name+suffix), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	d.refused(d.RestoreSnapshot(client.Confirmed(ctx), "shop", "20260102-030405.000", client.RestoreSnapshotRequest{}), "there is no snapshot")
	d.refused(d.RestoreSnapshot(client.Confirmed(ctx), "shop", name, client.RestoreSnapshotRequest{Resume: true}), "while the VM was off")
	if err := d.RestoreSnapshot(client.Confirmed(ctx), "shop", name, client.RestoreSnapshotRequest{}); err != nil {
		t.Fatal(err)
	}
	d.holds("shop", "snapshot")
}

// A cluster is made again on a new host, from a backup: VMs with their sizes and disks, what is a template, and when
// snapshots are due.
func TestRestoreCluster(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	for _, name := range []string{"web", "debian"} {
		spec := client.Spec{Image: d.image(name), CPUs: 2, Memory: 64 << 20, Disks: []client.Disk{client.Disk(d.at + name)}, Sizes: []uint64{2 << 20}}
		if err := d.Create(ctx, client.CreateRequest{Name: name, Spec: spec}); err != nil {
			t.Fatal(err)
		}
		d.holds(name, name)
	}
	if err := errors.Join(d.Schedule(ctx, "web", client.ScheduleRequest{Every: 3600, Keep: 3}), d.SetTemplate(ctx, "debian", true), d.Resize(ctx, "web", client.ResizeRequest{Bytes: 3 << 20})); err != nil {
		t.Fatal(err)
	}
	backup, err := d.Backup(ctx)
	if err != nil || len(backup.VMs) != 2 {
		t.Fatalf("%+v, %v", backup, err)
	}

	other, _ := runDaemon(t, filepath.Dir(filepath.Dir(d.state)), "b")
	if _, err := other.Init(ctx, client.InitRequest{Name: "b", Address: "127.0.0.1", Port: ports(t, 3)}); err != nil {
		t.Fatal(err)
	}
	for _, v := range backup.VMs {
		q := client.RestoreRequest{Cluster: backup.Cluster, Epoch: backup.Epochs[v.Name], VM: &v, Template: slices.Contains(backup.Templates, v.Name)}
		if r, is := backup.Schedules[v.Name]; is {
			q.Schedule = &r
		}
		if err := other.Restore(ctx, q); err != nil {
			t.Fatal(err)
		}
	}
	web, err := other.VM(ctx, "web")
	if err != nil || web.Schedule == nil || web.Schedule.Keep != 3 || web.Template || web.Spec.CPUs != 2 || len(web.Spec.Sizes) != 1 || web.Spec.Sizes[0] != 3<<20 {
		t.Errorf("web is %+v, %v", web, err)
	}
	if v, err := other.VM(ctx, "debian"); err != nil || !v.Template || v.Schedule != nil {
		t.Errorf("debian is %+v, %v", v, err)
	}
	d.Client = other
	if err := other.Clone(ctx, "debian", client.CloneRequest{Name: "shop"}); err != nil {
		t.Fatal(err)
	}
	d.holds("shop", "debian")
}

// A VM whose new disk can't be filled is not made, its disk is gone, and an event tells why.
func TestUnmade(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	image := d.image("image")
	spec := client.Spec{Image: image, CPUs: 1, Memory: 64 << 20, Disks: []client.Disk{client.Disk(d.at + "web"), client.Disk(d.at + "data")}, Sizes: []uint64{2 << 20, 2 << 20}}
	gone := func(vm, why string) {
		t.Helper()
		recordstest.Eventually(t, vm+" is gone", func() bool { _, err := d.VM(ctx, vm); return client.Missing(err) })
		events, err := d.Events(ctx, vm)
		if err != nil || len(events) == 0 || events[len(events)-1].Kind != client.Unmade || !strings.Contains(events[len(events)-1].Text, why) {
			t.Errorf("%s: %+v, %v; want %q", vm, events, err, why)
		}
	}
	if err := d.Create(ctx, client.CreateRequest{Name: "web", Spec: spec}); err != nil {
		t.Fatal(err)
	}
	d.holds("web", "image")
	if err := d.Clone(ctx, "web", client.CloneRequest{Name: "shop", Snapshot: "20260102-030405.678"}); !client.Missing(err) {
		t.Errorf("a clone of a snapshot that is none: %v", err)
	}
	const name = "20260102-030405.678"
	folder := filepath.Join(d.state, local.SnapshotsDir, "web")
	if err := os.Mkdir(folder, 0o700); err != nil {
		t.Fatal(err)
	}
	for suffix, b := range map[string][]byte{".disk0": whole("snapshot", 3<<20), ".disk1": whole("data", 1<<20), ".machine": nil} {
		if err := os.WriteFile(filepath.Join(folder, name+suffix), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.Clone(ctx, "web", client.CloneRequest{Name: "shop", Snapshot: name}); err != nil {
		t.Fatal(err)
	}
	gone("shop", "disk 0")
	if left, err := filepath.Glob(d.dir + "/shop*"); err != nil || len(left) > 0 {
		t.Errorf("left is %v, %v", left, err)
	}
	if err := d.Clone(ctx, "web", client.CloneRequest{Name: "shop"}); err != nil {
		t.Fatal(err)
	}
	d.holds("shop", "image")
}

// A VM goes on from a snapshot in the one epoch behind that in which its disks were filled: later they hold
// something else.
func TestResume(t *testing.T) {
	made := time.Now()
	whole := registry.Provisioning{Made: made, Node: "a", Resume: "s", Epoch: 3, Whole: true}
	filling := whole
	filling.Whole = false
	for _, c := range []struct {
		f     registry.Provisioning
		epoch uint64
		want  string
	}{{whole, 3, "s"}, {whole, 4, ""}, {filling, 3, ""}} {
		s := &registry.Snapshot{Claims: map[string]registry.Claim{"web": {Epoch: c.epoch}}}
		s.Provisionings = map[string]registry.Provisioning{"web": c.f}
		v := registry.VM{Name: "web", Made: made}
		if got, _ := s.Resume(v); got != c.want || c.f.Whole && s.Provisioning(v) != nil {
			t.Errorf("%+v in epoch %d: goes on from %q, want %q", c.f, c.epoch, got, c.want)
		}
	}
}

// A schedule is of one VM: a later one of the same name has none, even if a write for the first
// was under way.
func TestSchedule(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	make := func() {
		t.Helper()
		if err := d.Create(ctx, client.CreateRequest{Name: "web", Spec: client.Spec{Kernel: "/kernel", CPUs: 1, Memory: 64 << 20}}); err != nil {
			t.Fatal(err)
		}
	}
	make()
	d.refused(d.Schedule(ctx, "web", client.ScheduleRequest{Every: 1, Keep: 1}), "choose 1m0s")
	d.refused(d.Schedule(ctx, "web", client.ScheduleRequest{Every: 3600}), "choose 1 to")
	d.refused(d.Unschedule(ctx, "web"), "there is no snapshot schedule")
	if err := d.Schedule(ctx, "web", client.ScheduleRequest{Every: 3600, Keep: 3}); err != nil {
		t.Fatal(err)
	}
	if v, err := d.VM(ctx, "web"); err != nil || v.Schedule == nil || v.Schedule.Keep != 3 || len(v.Schedule.Taken) > 0 {
		t.Errorf("%+v, %v", v.Schedule, err)
	}
	c := connect(t, d.state)
	s, err := c.Load(ctx)
	if err != nil {
		t.Fatal(err)
	}
	old, first := s.Schedules["web"], s.VMs[0]
	if err := d.Delete(client.Confirmed(ctx), "web"); err != nil {
		t.Fatal(err)
	}
	make()
	if s, err = c.Load(ctx); err != nil || len(s.Schedules) > 0 {
		t.Fatalf("%v, %v", s.Schedules, err)
	}
	if err := c.SaveSide(ctx, s, first, &old); !errors.Is(err, etcd.ErrChanged) {
		t.Errorf("the first VM's schedule is saved beside the second: %v", err)
	}
	s.VMs[0] = first // as a daemon sees it that has missed the deletion
	if err := c.SaveSide(ctx, s, first, &old); err != nil {
		t.Fatal(err)
	}
	if v, err := d.VM(ctx, "web"); err != nil || v.Schedule != nil {
		t.Errorf("another VM's schedule: %+v, %v", v.Schedule, err)
	}
}
