// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/recordstest"
)

// An exported snapshot of a deleted VM gives the VM back in another cluster that has neither its
// image nor its store. A damaged stream leaves nothing there.
func TestExportImport(t *testing.T) {
	t.Parallel()
	from, ctx := newDisksTest(t), t.Context()
	image := from.image("content")
	spec := client.Spec{Image: image, CPUs: 2, Memory: 64 << 20, Disks: []client.Disk{client.Disk(from.at + "web"), client.EmptyDrive}, Sizes: []uint64{2 << 20}}
	if err := from.Create(ctx, client.CreateRequest{Name: "web", Spec: spec}); err != nil {
		t.Fatal(err)
	}
	from.holds("web", "content")
	if _, err := from.TakeSnapshot(ctx, "web"); err != nil {
		t.Fatal(err)
	}
	name := snapshotOn(t, from.Client, "web", "a").Name
	if err := errors.Join(from.Delete(client.Confirmed(ctx), "web"), os.RemoveAll(image)); err != nil {
		t.Fatal(err)
	}
	body, err := from.ExportSnapshot(ctx, "web", name, true)
	if err != nil {
		t.Fatal(err)
	}
	defer body.Close()
	stream, err := io.ReadAll(body)
	if err != nil {
		t.Fatal(err)
	}

	to := newDisksTest(t)
	q := client.ImportRequest{Disks: []client.Disk{client.Disk(to.at + "web")}}
	_, err = to.ImportSnapshot(ctx, bytes.NewReader(stream[:len(stream)-1]), q)
	to.refused(err, "ends too early")
	_, err = to.ImportSnapshot(ctx, bytes.NewReader(bytes.Replace(stream, []byte("content"), []byte("changed"), 1)), q)
	to.refused(err, "checksum of disk0")
	if left, _ := filepath.Glob(filepath.Join(to.state, local.SnapshotsDir, "*", "*")); len(left) > 0 {
		t.Errorf("damaged streams left %q", left)
	}
	if done, err := to.ImportSnapshot(ctx, bytes.NewReader(stream), q); err != nil || !done.Created || done.Snapshot != name {
		t.Fatalf("%+v, %v", done, err)
	}
	to.holds("web", "content")
	v, err := to.VM(ctx, "web")
	if err != nil || v.Spec.CPUs != 2 || v.Spec.Disks[1] != client.EmptyDrive {
		t.Fatalf("%+v, %v", v.Spec, err)
	}
	if _, err := os.Stat(filepath.Join(v.Spec.Image, "kernel")); err != nil || !strings.HasPrefix(v.Spec.Image, to.state) {
		t.Errorf("it boots %s: %v", v.Spec.Image, err)
	}

	_, err = to.ImportSnapshot(ctx, bytes.NewReader(stream), client.ImportRequest{Name: "other", Disks: q.Disks})
	to.refused(err, "never overwrites")
	_, err = to.ImportSnapshot(ctx, bytes.NewReader(stream), q)
	to.refused(err, "give --name")
	if done, err := to.ImportSnapshot(ctx, bytes.NewReader(stream), client.ImportRequest{}); err != nil || done.Created || !done.Existed {
		t.Errorf("a second import: %+v, %v", done, err)
	}
	if err := to.DeleteSnapshot(client.Confirmed(ctx), "web", name); err != nil {
		t.Fatal(err)
	}
	if done, err := to.ImportSnapshot(ctx, bytes.NewReader(stream), client.ImportRequest{}); err != nil || done.Existed {
		t.Errorf("an import of what was just deleted: %+v, %v", done, err)
	}
	snapshotOn(t, to.Client, "web", "a")

	if _, err := to.ImportSnapshot(ctx, bytes.NewReader(stream), client.ImportRequest{Name: "other"}); err != nil {
		t.Fatal(err)
	}
	recordstest.Eventually(t, "the replicated disk is filled", func() bool { v, err = to.VM(ctx, "other"); return err == nil && v.Filling == nil })
	disk := (&local.Host{Options: local.Options{State: to.state}}).DiskDir("other").Resolve(string(v.Spec.Disks[0]))
	if b, err := os.ReadFile(disk); err != nil || !bytes.Equal(b, whole("content", 2<<20)) {
		t.Errorf("by default a disk is replicated, but %s has %.20q, %v", disk, b, err)
	}
}
