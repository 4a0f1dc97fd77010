// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/node/disks"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/site"
	"tandem/internal/host/snapshot"
	"tandem/internal/host/volume"
)

// These tests run daemons, and show that commands keep the data that nobody asked them to destroy.

// replicatedVM creates a VM on the host a whose replicated disk has a content, and which has an empty drive.
func (d *storeBed) replicatedVM(name, content string, more ...string) {
	d.t.Helper()
	spec := client.Spec{Image: d.image(content), CPUs: 1, Memory: 64 << 20, Host: "a", Disks: slices.Concat([]client.Disk{"replicated"}, vmspec.Spec{Disks: volume.ParseAll(more)}.Text().Disks, []client.Disk{client.EmptyDrive}),
		Sizes: slices.Repeat([]uint64{2 << 20}, 1+len(more))}
	d.createOnItsHost(name, spec)
}

// createOnItsHost creates a VM once the host that it prefers can take it, and returns it with filled disks.
func (d *storeBed) createOnItsHost(name string, spec client.Spec) client.VMInfo {
	d.t.Helper()
	q := client.CreateRequest{Name: name, Spec: spec}
	recordstest.Eventually(d.t, name+" would start on "+spec.Host, func() bool {
		v, err := d.Try(d.t.Context(), q)
		return err == nil && v.Primary != nil && v.Primary.Node == spec.Host
	})
	d.must(d.Create(d.t.Context(), q))
	return d.filled(name)
}

func (d *storeBed) must(errs ...error) {
	d.t.Helper()
	if err := errors.Join(errs...); err != nil {
		d.t.Fatal(err)
	}
}

// filled waits until the filling of a VM's disks has ended in any way.
func (d *storeBed) filled(vm string) (v client.VMInfo) {
	d.t.Helper()
	recordstest.Eventually(d.t, "the filling of "+vm+" ends", func() bool {
		var err error
		v, err = d.VM(d.t.Context(), vm)
		return err == nil && (v.Filling == nil || v.Filling.Over != "")
	})
	return v
}

func (d *storeBed) snapshot(vm string, hosts ...string) string {
	d.t.Helper()
	_, err := d.TakeSnapshot(d.t.Context(), vm)
	d.must(err)
	return snapshotOn(d.t, d.Client, vm, hosts...).Name
}

// diskFile is the file of a replicated disk on the host with a state directory.
func diskFile(state, vm, disk string) string {
	return site.DiskDir(filepath.Join(state, local.DisksDir, vm)).Resolve(disk)
}

func (d *storeBed) fileHolds(path, content string) {
	d.t.Helper()
	if b, err := os.ReadFile(path); err != nil || !bytes.Equal(b, whole(content, 2<<20)) {
		d.t.Errorf("%s begins with %.20q, %v; want %q", path, b, err, content)
	}
}

// A restore leaves a disk alone that has taken the drive of one of its own, and finds its own in another drive.
func TestRestoreKeepsOtherDisk(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	d.replicatedVM("db", "root", d.at+"data")
	data := filepath.Join(d.dir, "data.raw")
	d.must(os.WriteFile(data, whole("then", 2<<20), 0o600))
	name := d.snapshot("db", "a")
	d.must(d.RestoreSnapshot(client.Confirmed(ctx), "db", name, client.RestoreSnapshotRequest{})) // so that the store knows whose disk it is
	d.filled("db")
	d.must(os.WriteFile(data, whole("later", 2<<20), 0o600),
		d.Detach(ctx, "db", client.DetachRequest{Slot: 1}), d.Attach(ctx, "db", client.AttachRequest{Disk: "replicated", Bytes: 2 << 20}))
	other := diskFile(d.state, "db", string(d.filled("db").Spec.Disks[1]))
	d.must(os.WriteFile(other, whole("other", 2<<20), 0o600))
	d.refused(d.RestoreSnapshot(client.Confirmed(ctx), "db", name, client.RestoreSnapshotRequest{}), "a different disk")

	d.must(d.RestoreSnapshot(client.Confirmed(ctx), "db", name, client.RestoreSnapshotRequest{OtherDisks: client.KeepOtherDisks}))
	d.filled("db")
	d.fileHolds(data, "later")

	d.must(d.Attach(ctx, "db", client.AttachRequest{Disk: client.Disk(d.at + "data")}), d.RestoreSnapshot(client.Confirmed(ctx), "db", name, client.RestoreSnapshotRequest{}))
	d.filled("db")
	d.fileHolds(data, "then")
	d.fileHolds(other, "other")
}

// A restore that does not fit is refused, and one that fails half way leaves all disks as they were and the VM able to start.
func TestFailedRestoreKeepsData(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	d.replicatedVM("db", "then", d.at+"data")
	name := d.snapshot("db", "a")
	root := diskFile(d.state, "db", string(d.filled("db").Spec.Disks[0]))
	d.must(os.WriteFile(root, whole("now", 2<<20), 0o600), os.Remove(filepath.Join(d.dir, "data.raw")))

	d.must(d.RestoreSnapshot(client.Confirmed(ctx), "db", name, client.RestoreSnapshotRequest{Start: true}))
	if v := d.filled("db"); v.Filling == nil || !v.Filling.Intact || v.Power {
		t.Errorf("after a failure at the second disk: %+v, power %v", v.Filling, v.Power)
	}
	d.fileHolds(root, "now")
	if left, _ := filepath.Glob(filepath.Join(d.state, local.DisksDir, local.FillingPrefix+"*")); len(left) > 0 {
		t.Errorf("left are %q", left)
	}
	d.must(d.SetTemplate(ctx, "db", true)) // like a start, this needs whole disks
}

// A restore and a clone are refused before they change anything if the host has no room for the disks.
func TestNoRoom(t *testing.T) { // not parallel: it changes the reserve
	d, ctx := newDisksTest(t), t.Context()
	d.replicatedVM("db", "then")
	name := d.snapshot("db", "a")
	recordstest.Eventually(t, "no task reads the reserve", func() bool {
		list, err := d.Tasks(ctx, "")
		return err == nil && len(slices.DeleteFunc(list, client.Task.Over)) == 0
	})
	before, reserve := d.filled("db"), snapshot.SmallReserve
	snapshot.SmallReserve = snapshot.Reserve{Percent: 200, Limit: 1 << 62}
	defer func() { snapshot.SmallReserve = reserve }()
	d.refused(d.RestoreSnapshot(client.Confirmed(ctx), "db", name, client.RestoreSnapshotRequest{}), "a has no room")
	d.refused(d.Clone(ctx, "db", client.CloneRequest{Name: "shop"}), "a has no room")
	if list, err := d.VMs(ctx); err != nil || len(list) != 1 || list[0].Filling != nil || list[0].Revision != before.Revision || list[0].Epoch != before.Epoch {
		t.Errorf("%+v, %v", list, err)
	}
}

// A request to delete a disk ends when a VM gets the disk back, so a later delete keeps the data.
func TestRescuedDiskIsKept(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	d.replicatedVM("db", "data")
	v, c := d.filled("db").VM, connect(t, d.state)
	// A host that is down and has a copy keeps the request alive.
	s, err := c.Load(ctx)
	d.must(err)
	files := registry.DiskFiles{Disks: map[string]registry.DiskFile{recordstest.Disk: {}}}
	d.must(c.SaveNode(ctx, s, client.Node{Name: "b"}), c.SaveStorage(ctx, s, "b", &registry.Storage{VMs: map[string]registry.DiskFiles{"db": files}}))
	v.Detached = []client.DetachedDisk{{Disk: recordstest.Disk, Hosts: []string{"b"}}}
	rescued := v
	rescued.Name, rescued.Spec.Disks, rescued.Detached = "restored", []client.Disk{recordstest.Disk}, nil
	for name, rescue := range map[string]func() error{
		"created": func() error { return c.CreateVM(ctx, s, registry.ParseVM(rescued), registry.Secrets{}) },
		"changed": func() error { return c.SaveVM(ctx, s, registry.ParseVM(v)) },
	} {
		d.must(disks.Discard(ctx, c, s, recordstest.Disk), rescue())
		s, err = c.Load(ctx)
		if err != nil || len(s.Discards) > 0 {
			t.Fatalf("after the VM was %s: %v, %v", name, s.Discards, err)
		}
	}

	d.must(disks.Discard(ctx, c, s, string(v.Spec.Disks[0])), d.Delete(client.Confirmed(ctx), "db")) // as an older daemon leaves it
	if s, err = c.Load(ctx); err != nil || len(s.Discards) > 0 {
		t.Errorf("after the VM was deleted without its disks: %v, %v", s.Discards, err)
	}
	d.fileHolds(diskFile(d.state, "db", string(v.Spec.Disks[0])), "data")
}

// A host that is down is not removed with the only copy of a template's disk, a detached disk or a
// snapshot. An evacuation copies all three, and they are usable afterwards.
func TestEvacuateStoppedVM(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	dir := filepath.Dir(filepath.Dir(d.state))
	token, err := d.Token(ctx)
	d.must(err)
	b, stop := runDaemon(t, dir, "b")
	d.must(b.Join(ctx, client.JoinRequest{Token: token, Name: "b", Address: "127.0.0.1", Port: ports(t, 3)}))
	spec := client.Spec{Image: d.image("template"), CPUs: 1, Memory: 64 << 20, Host: "b", Disks: []client.Disk{"replicated", "replicated"}, Sizes: []uint64{2 << 20, 2 << 20}}
	addresses := d.createOnItsHost("db", spec).Spec.Disks
	d.must(os.WriteFile(diskFile(filepath.Join(dir, "b", "s"), "db", string(addresses[1])), whole("detached", 2<<20), 0o600),
		d.Detach(ctx, "db", client.DetachRequest{Slot: 1}), d.SetTemplate(ctx, "db", true))
	name := d.snapshot("db", "a", "b")
	stop()
	d.must(snapshot.Delete(filepath.Join(d.state, local.SnapshotsDir, "db"), name))

	why, asks := client.Unconfirmed(d.Revoke(ctx, "b")) // unlike a removal, this need not wait until b counts as down
	for _, lost := range []string{string("the disk " + addresses[0]), string("the detached disk " + addresses[1]), "the snapshot " + name} {
		if !asks || !strings.Contains(why, lost) {
			t.Fatalf("the answer %q does not name %s", why, lost)
		}
	}

	runDaemon(t, dir, "b")
	d.must(d.ChangeNode(ctx, "b", client.NodeChange{Evacuation: new(observe.Evacuate)}))
	recordstest.Eventually(t, "nothing is only on b", func() bool { list, err := d.OnlyCopies(ctx, "b"); return err == nil && len(list) == 0 })
	d.fileHolds(diskFile(d.state, "db", string(addresses[1])), "detached")
	d.must(d.Clone(ctx, "db", client.CloneRequest{Name: "shop"}))
	d.fileHolds(diskFile(d.state, "shop", string(d.filled("shop").Spec.Disks[0])), "template")
}

// A disk is not detached while no copy of it is current, as after a cluster restore that misses a
// host. A disk that only a dead host has may be given up.
func TestDetachNeedsCurrentCopy(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	d.replicatedVM("db", "root", "replicated")
	v := d.filled("db").VM
	d.must(d.Delete(client.Confirmed(ctx), "db"))
	recordstest.Eventually(t, "db is deleted", func() bool { _, err := d.VM(ctx, "db"); return client.Missing(err) })
	d.refused(d.Restore(ctx, client.RestoreRequest{VM: &v, Copies: 2}), "the newest copy is unknown")
	d.refused(d.Detach(ctx, "db", client.DetachRequest{Slot: 1}), "--from-stale")
}

// A VM keeps its generation ID, until its disks go back or are copied.
func TestGenerationID(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	d.replicatedVM("db", "root")
	first, taken := d.filled("db").GenerationID, d.snapshot("db", "a")
	d.must(d.Clone(ctx, "db", client.CloneRequest{Name: "shop"}))
	if clone, same := d.filled("shop").GenerationID, d.filled("db").GenerationID; clone == "" || clone == first || same != first {
		t.Errorf("the ID was %q; after a clone it is %q, and the clone has %q", first, same, clone)
	}
	d.must(d.RestoreSnapshot(client.Confirmed(ctx), "db", taken, client.RestoreSnapshotRequest{}))
	if restored := d.filled("db").GenerationID; restored == "" || restored == first {
		t.Errorf("the ID was %q, and is %q after a restore", first, restored)
	}
}
