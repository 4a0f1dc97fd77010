// SPDX-License-Identifier: Apache-2.0

package node

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/host/snapshot"
	"tandem/registry"
)

// snapshotOn waits until a VM's only snapshot is whole on exactly these hosts.
func snapshotOn(t *testing.T, c *Client, vm string, hosts ...string) (s SnapshotInfo) {
	t.Helper()
	eventually(t, "the snapshot of "+vm+" is on "+strings.Join(hosts, " and "), func() bool {
		list, err := c.Snapshots(t.Context(), vm)
		if err != nil || len(list) != 1 {
			return false
		}
		s = list[0]
		return slices.Equal(s.Hosts, hosts)
	})
	return s
}

// A snapshot is copied to a second host once that host is up. A host that was down while the
// snapshot was deleted does not bring it back. A copy serves for a clone when the original is lost.
func TestSnapshotCopies(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	dir := filepath.Dir(filepath.Dir(d.state))
	token, err := d.Token(ctx)
	if err != nil {
		t.Fatal(err)
	}
	b, stop := runDaemon(t, dir, "b")
	if err := b.Join(ctx, JoinRequest{Token: token, Name: "b", Address: "127.0.0.1", Port: ports(t, 3)}); err != nil {
		t.Fatal(err)
	}
	spec := registry.Spec{Image: d.image("image"), CPUs: 1, Memory: 64 << 20, Disks: []registry.Disk{registry.Disk(d.at + "web")}, Sizes: []uint64{2 << 20}}
	if err := d.Create(ctx, CreateRequest{Name: "web", Spec: spec}); err != nil {
		t.Fatal(err)
	}
	d.holds("web", "image")
	stop()
	begun, err := d.TakeSnapshot(ctx, "web")
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the list says why there is one copy", func() bool {
		return snapshotOn(t, d.Client, "web", "a").CopyError == "b does not answer"
	})
	_, stop = runDaemon(t, dir, "b")
	if s := snapshotOn(t, d.Client, "web", "a", "b"); s.CopyError != "" || s.Host != "a" {
		t.Errorf("%+v", s)
	}

	ofA, ofB := filepath.Join(d.state, snapshotsDir, "web"), filepath.Join(dir, "b", "s", snapshotsDir, "web")
	if err := snapshot.Delete(ofA, begun.Name); err != nil {
		t.Fatal(err)
	}
	if err := d.Clone(ctx, "web", CloneRequest{Name: "shop", Snapshot: begun.Name}); err != nil {
		t.Fatal(err)
	}
	d.holds("shop", "image")

	stop()
	_, stop = runDaemon(t, dir, "b") // which makes it compare at once
	snapshotOn(t, d.Client, "web", "a", "b")
	stop()
	if err := d.DeleteSnapshot(ctx, "web", begun.Name); err != nil || len(snapshot.Names(ofB)) != 1 {
		t.Fatalf("%v, and b has %q", err, snapshot.Names(ofB))
	}
	runDaemon(t, dir, "b")
	etcd := connect(t, d.state)
	eventually(t, "the mark is gone", func() bool {
		if list, _ := d.Snapshots(ctx, "web"); len(list) > 0 {
			t.Fatalf("the deleted snapshot is back: %+v", list)
		}
		marks, err := etcd.SnapshotMarks(ctx, "")
		return err == nil && len(marks) == 0
	})
	for _, dir := range []string{ofA, ofB, filepath.Join(ofB, "..", definitionsDir, "web")} {
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("%s has %v, %v", dir, left, err)
		}
	}
}

// The snapshot for a clone is temporary while that clone's disks are being filled, and deleted afterwards.
func TestTemporarySnapshot(t *testing.T) {
	made := time.Now()
	filling := registry.Filling{Made: made, Node: "a"}
	failed := filling
	failed.Over = "no room"
	for _, c := range []struct {
		name      string
		made      time.Time
		fillings  map[string]registry.Filling
		temporary bool
	}{
		{"being filled", made, map[string]registry.Filling{"shop": filling}, true},
		{"filled", made, nil, false},
		{"failed", made, map[string]registry.Filling{"shop": failed}, false},
		{"a later VM of that name", made.Add(-time.Hour), map[string]registry.Filling{"shop": filling}, false},
	} {
		view := &registry.Snapshot{Nodes: []registry.Node{{Name: "a"}}, VMs: []registry.VM{{Name: "shop", Made: made}}}
		view.Fillings = c.fillings
		marks := snapshotMarks{view: view, list: []registry.SnapshotMark{{VM: "web", Snapshot: "1", Clone: "shop", CloneMade: c.made}}}
		if deleted, temporary := marks.of("web", "1"); temporary != c.temporary || deleted == temporary {
			t.Errorf("%s: deleted %v, temporary %v", c.name, deleted, temporary)
		}
	}
}

// A copy goes to another failure domain if there is one, and last of all to a host that is being emptied.
func TestBestForCopy(t *testing.T) {
	s := &registry.Snapshot{
		Nodes:  []registry.Node{{Name: "a", Domain: "x"}, {Name: "leaving", Evacuation: evacuate}, {Name: "near", Domain: "x"}, {Name: "far"}, {Name: "runs it"}},
		Copies: map[string]map[string]registry.Copy{"web": {"runs it": {Alive: true}, "near": {Alive: true}}},
	}
	var got []string
	for _, h := range bestForCopy(s, "web", "a", s.Nodes[1:]) {
		got = append(got, h.Name)
	}
	if want := []string{"runs it", "far", "near", "leaving"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
