// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/host/snapshot"
)

// snapshotOn waits until a VM's only snapshot is whole on exactly these hosts.
func snapshotOn(t *testing.T, c *client.Client, vm string, hosts ...string) (s client.SnapshotInfo) {
	t.Helper()
	recordstest.Eventually(t, "the snapshot of "+vm+" is on "+strings.Join(hosts, " and "), func() bool {
		list, err := c.Snapshots(t.Context(), vm)
		if err != nil || len(list) != 1 {
			return false
		}
		s = list[0]
		return slices.Equal(s.Hosts, hosts)
	})
	return s
}

// newPairTest is newDisksTest with a second host, b, and a VM, web, whose disk holds "image". It returns b's state directory too.
func newPairTest(t *testing.T) (d *storeBed, stateOfB string, stopB func()) {
	t.Helper()
	d, ctx := newDisksTest(t), t.Context()
	dir := filepath.Dir(filepath.Dir(d.state))
	token, err := d.Token(ctx)
	d.must(err)
	b, stop := runDaemon(t, dir, "b")
	d.must(b.Join(ctx, client.JoinRequest{Token: token, Name: "b", Address: "127.0.0.1", Port: ports(t, 3)}))
	spec := client.Spec{Image: d.image("image"), CPUs: 1, Memory: 64 << 20, Disks: []client.Disk{client.Disk(d.at + "web")}, Sizes: []uint64{2 << 20}}
	d.must(d.Create(ctx, client.CreateRequest{Name: "web", Spec: spec}))
	d.holds("web", "image")
	return d, filepath.Join(dir, "b", "s"), stop
}

// A damaged copy of a snapshot is repaired from the other host before it is used. If both are damaged, nothing is handed out.
func TestSnapshotIsRepaired(t *testing.T) {
	t.Parallel()
	d, stateOfB, _ := newPairTest(t)
	ctx := t.Context()
	taken, err := d.TakeSnapshot(ctx, "web")
	d.must(err)
	snapshotOn(t, d.Client, "web", "a", "b")
	path := func(state string) string { return filepath.Join(state, local.SnapshotsDir, "web", taken.Name) }
	spoil := func(state string) {
		f, err := os.OpenFile(snapshot.DiskFile(path(state), 0), os.O_WRONLY, 0)
		d.must(err)
		_, err = f.WriteAt([]byte("rot"), 0)
		d.must(errors.Join(err, f.Close()))
	}
	export := func() error {
		stream, err := d.ExportSnapshot(ctx, "web", taken.Name, false)
		if err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, stream)
		return errors.Join(err, stream.Close())
	}

	spoil(d.state)
	d.must(errors.Join(export(), snapshot.Verify(ctx, path(d.state), true)))
	spoil(d.state)
	d.must(d.Clone(ctx, "web", client.CloneRequest{Name: "shop", Snapshot: taken.Name}))
	d.holds("shop", "image")
	d.must(os.Remove(snapshot.DiskFile(path(d.state), 0)))
	d.must(d.Clone(ctx, "web", client.CloneRequest{Name: "mail", Snapshot: taken.Name}))
	d.holds("mail", "image")

	spoil(d.state)
	spoil(stateOfB)
	if err := export(); err == nil || !strings.Contains(err.Error(), "does not match its checksum") {
		t.Errorf("the export has returned %v", err)
	}
}

// A snapshot is copied to a second host once that host is up. A host that was down while the
// snapshot was deleted does not bring it back. A copy serves for a clone when the original is lost.
func TestSnapshotCopies(t *testing.T) {
	t.Parallel()
	d, stateOfB, stop := newPairTest(t)
	ctx, dir := t.Context(), filepath.Dir(filepath.Dir(stateOfB))
	stop()
	begun, err := d.TakeSnapshot(ctx, "web")
	if err != nil {
		t.Fatal(err)
	}
	recordstest.Eventually(t, "the list says why there is one copy", func() bool {
		return snapshotOn(t, d.Client, "web", "a").CopyError == "b does not answer"
	})
	_, stop = runDaemon(t, dir, "b")
	if s := snapshotOn(t, d.Client, "web", "a", "b"); s.CopyError != "" || s.Host != "a" {
		t.Errorf("%+v", s)
	}

	ofA, ofB := filepath.Join(d.state, local.SnapshotsDir, "web"), filepath.Join(dir, "b", "s", local.SnapshotsDir, "web")
	if err := snapshot.Delete(ofA, begun.Name); err != nil {
		t.Fatal(err)
	}
	if err := d.Clone(ctx, "web", client.CloneRequest{Name: "shop", Snapshot: begun.Name}); err != nil {
		t.Fatal(err)
	}
	d.holds("shop", "image")

	stop()
	_, stop = runDaemon(t, dir, "b") // which makes it compare at once
	snapshotOn(t, d.Client, "web", "a", "b")
	stop()
	if err := d.DeleteSnapshot(client.Confirmed(ctx), "web", begun.Name); err != nil || len(snapshot.Names(ofB)) != 1 {
		t.Fatalf("%v, and b has %q", err, snapshot.Names(ofB))
	}
	runDaemon(t, dir, "b")
	etcd := connect(t, d.state)
	recordstest.Eventually(t, "the mark is gone", func() bool {
		if list, _ := d.Snapshots(ctx, "web"); len(list) > 0 {
			t.Fatalf("the deleted snapshot is back: %+v", list)
		}
		marks, err := etcd.SnapshotMarks(ctx, "")
		return err == nil && len(marks) == 0
	})
	for _, dir := range []string{ofA, ofB, filepath.Join(ofB, "..", "@definitions", "web")} {
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("%s has %v, %v", dir, left, err)
		}
	}
}
