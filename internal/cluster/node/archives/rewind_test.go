// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/bootfiles"
	"tandem/internal/cluster/node/disks"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/node/tasks/taskstest"
	"tandem/internal/cluster/node/vms"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/core/history"
	"tandem/internal/host/rewind"
	"tandem/internal/host/snapshot"
	"tandem/internal/image/guestfiles"
	"tandem/internal/image/tree/treetest"
	"tandem/internal/services/archive"
)

const rewoundSize = 1 << 20

// noReplay stands in for the process that replays a log. Its VM had ended, and its output is its own task.
type noReplay struct {
	disk *treetest.Disk // whose files it serves
}

func (noReplay) ReplicaOf(string) (processes.Replica, bool) { return processes.Replica{}, false }

func (n noReplay) RunReplay(_ context.Context, cmd *exec.Cmd, replay processes.Replay) error {
	var t rewind.Task
	if err := json.Unmarshal([]byte(replay.Task), &t); err != nil {
		return err
	}
	if t.Goal == rewind.ForFiles {
		err := guestfiles.Serve(cmd.ExtraFiles[len(cmd.ExtraFiles)-1], []*io.SectionReader{io.NewSectionReader(n.disk, 0, n.disk.Size)}, "", t.Greeting)
		return cmp.Or(err, json.NewEncoder(cmd.Stdout).Encode(rewind.Result{}))
	}
	r := rewind.Result{Checks: 7, Off: true}
	r.Disks[0] = rewoundSize
	_, err := cmd.ExtraFiles[1].WriteString(t.JSON())
	return cmp.Or(err, json.NewEncoder(cmd.Stdout).Encode(r))
}

// rewindBed is a Rewinder, and an archive with one base of db, whose disk begins with "then".
type rewindBed struct {
	*taskstest.Host
	rw   *Rewinder
	disk *treetest.Disk
}

func newRewindBed(t *testing.T) *rewindBed {
	t.Parallel()
	b := &rewindBed{disk: treetest.Open(t, "../../../image/xfs/testdata/xfs.zst")}
	b.Host = taskstest.New(t, b.wire)
	_, err := NewCatalog(b.Records).Add(b.Admin, client.ArchiveRequest{Name: "near", Address: t.TempDir()})
	_, s := b.Load()
	src, other := sourceOf(b.Admin, s, "db", client.Moment{})
	b.Must(err, other)
	block := func(text string) []byte { return append([]byte(text), make([]byte, history.BlockSize-len(text))...) }
	kernel, at := recordstest.SumOf(string(block("kernel"))), archive.Now()-1000
	builder := src.NewBuilder(nil, at)
	for image, text := range map[string]string{archive.DiskImage(0): "then", archive.FilePrefix + kernel: "kernel"} {
		b.Must(builder.Apply(b.Admin, image, []archive.Change{{End: 1, Data: block(text)}}), builder.Resize(b.Admin, image, history.BlockSize))
	}
	spec := client.Spec{CPUs: 1, Memory: 64 << 20, Kernel: "/kernel", Pins: &client.Pins{Kernel: kernel}, Disks: []client.Disk{recordstest.Disk}, Sizes: []uint64{rewoundSize}, DeletionProtection: true}
	d, err := json.Marshal(snapshots.Definition{Spec: vmspec.Parse(spec)})
	b.Must(err, builder.Resize(b.Admin, archive.DiskImage(0), rewoundSize))
	_, err = builder.Commit(b.Admin, archive.Base{BaseName: archive.BaseName{Time: at, Run: 1, Last: 1}, Definition: d})
	b.Must(err)
	return b
}

func (b *rewindBed) wire(h *taskstest.Host) func(context.Context, *etcd.Client, *registry.Snapshot) {
	lh, rc := h.Local, h.Records
	table, ps := processes.NewTable(lh, rc, nil, nil), peers.NewPeers(lh, rc)
	cache, catalog := bootfiles.NewCache(lh, rc, ps, nil), snapshots.NewCatalog(lh, rc, ps, table, nil)
	finder := bootfiles.NewFinder(lh, rc, ps, cache)
	transfer, storage := snapshots.NewTransfer(lh, rc, ps, cache, finder, catalog, h.Runner), disks.NewStorage(lh, rc, ps, table, nil, h.Runner)
	filler := disks.NewFiller(disks.Parts{Local: lh, Records: rc, Table: table, Catalog: catalog, Storage: storage, Tasks: h.Runner,
		Transfer: snapshots.NewTransfer(lh, rc, nil, nil, nil, catalog, h.Runner)})
	creator := vms.NewCreator(vms.Parts{Local: lh, Records: rc, Cache: cache, Finder: finder, Catalog: catalog, Transfer: transfer})
	b.rw = NewRewinder(Parts{Local: lh, Records: rc, Tasks: h.Runner, Table: noReplay{b.disk}, Snapshots: catalog, Filler: filler, Creator: creator})
	return func(ctx context.Context, c *etcd.Client, s *registry.Snapshot) {
		storage.ScanStorage(time.Now())
		storage.ReportStorage(ctx, c, s)
	}
}

func (b *rewindBed) rewind(q client.RewindRequest) func() error {
	return func() error { _, err := b.rw.Rewind(b.Admin, "db", q); return err }
}

// has checks how a VM's disk begins, or with "" that there is no such VM. No snapshot may be left.
func (b *rewindBed) has(vm, content string) (file string) {
	b.Helper()
	_, s := b.Load()
	v, exists := s.VM(vm)
	if exists {
		file = b.Local.DiskDir(vm).Resolve(v.Spec.Disks[0].Address())
	}
	data, _ := os.ReadFile(file)
	if left := snapshot.Names(b.Local.SnapshotsOf(vm)); exists != (content != "") || !bytes.HasPrefix(data, []byte(content)) || s.Provisioning(v) != nil || len(left) > 0 {
		b.Fatalf("%s exists: %v, with %.4q, the filling %v and the snapshots %q; want %q", vm, exists, data, s.Provisioning(v), left, content)
	}
	return file
}

// A rewind is completed across restarts, and a cancelled one leaves nothing. A VM gets its deletion protection back with its name.
func TestRewindTask(t *testing.T) {
	b := newRewindBed(t)
	b.CancelEverywhere(client.TaskRewind, b.rewind(client.RewindRequest{As: "second"}), func() { b.has("second", "") })
	b.has("second", "then")
	task := b.Finish(client.TaskRewind, b.rewind(client.RewindRequest{As: "db"}))
	if job, err := b.rw.Job(b.Admin, "db", task.ID); err != nil || job.Phase != client.JobDone || job.Checks != 7 || job.Total == 0 {
		t.Errorf("its job: %+v, %v", job, err)
	}
	b.Must(os.WriteFile(b.has("db", "then"), append([]byte("now"), make([]byte, rewoundSize-3)...), 0o600))

	inPlace := b.rewind(client.RewindRequest{Yes: true})
	b.Refused(inPlace(), "deletion protection")
	_, err := b.Records.Change(b.Admin, "db", func(v *registry.VM) { v.Spec.DeletionProtection = false })
	b.Must(err)
	b.Refused(b.rewind(client.RewindRequest{})(), "add --yes")
	b.CancelEverywhere(client.TaskRewind, inPlace, func() { b.has("db", "now") })
	b.has("db", "then")
}

// A rehearsal survives restarts, and a fetch answers with a file without naming the file in its task.
func TestReadingTasks(t *testing.T) {
	b := newRewindBed(t)
	task := b.Finish(client.TaskArchiveVerify, func() error { _, err := b.rw.Verify(b.Admin, "db", client.Moment{}); return err })
	_, err := b.rw.Job(b.Admin, "other", task.ID)
	b.Refused(err, "no such job")
	w := b.get(b.rw.ServeFile, "path=/boot/grub/link")
	if list, err := b.Runner.List(b.Admin, nil); err != nil || len(list) != 2 || strings.Contains(list[1].Text, "grub") || w.Body.String() != "hello\n" {
		t.Errorf("the answer is %q, and the tasks are %+v, %v", w.Body, list, err)
	}
}

func (b *rewindBed) get(serve http.HandlerFunc, query string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequestWithContext(b.Admin, "GET", "/?"+query, nil), httptest.NewRecorder()
	r.SetPathValue("name", "db")
	serve(w, r)
	return w
}

// All requests for a moment that was listed share one task, which keeps no other replay waiting.
func TestBrowsing(t *testing.T) {
	b := newRewindBed(t)
	var latest client.GuestListing
	b.Must(json.Unmarshal(b.get(b.rw.ServeListing, "path=/boot").Body.Bytes(), &latest))
	at := "&time=" + latest.Time.Format(time.RFC3339Nano)
	for _, c := range []struct {
		serve     http.HandlerFunc
		path, has string
		status    int
	}{
		{b.rw.ServeListing, "/boot", `"name":"grub"`, http.StatusOK},
		{b.rw.ServeFile, `/boot/grub/grub%5Cx2ecfg&escaped=true`, "hello", http.StatusOK},
		{b.rw.ServeTar, "/boot", "boot/grub/grub.cfg", http.StatusOK},
		{b.rw.ServeListing, "/none", "have no /none", http.StatusUnprocessableEntity},
	} {
		if w := b.get(c.serve, "path="+c.path+at); w.Code != c.status || !strings.Contains(w.Body.String(), c.has) {
			t.Errorf("%s: %d %.200q", c.path, w.Code, w.Body)
		}
	}
	if list, err := b.Runner.List(b.Admin, nil); err != nil || len(list) != 2 || list[0].State != client.TaskDone || list[1].Over() || len(b.rw.replays) > 0 {
		t.Errorf("%d replays run, and the tasks are %+v, %v", len(b.rw.replays), list, err)
	}
	for key, m := range b.rw.browsed.moments {
		b.rw.browsed.expire(key, m)
	}
	if list, err := b.Runner.List(b.Admin, nil); err != nil || list[1].State != client.TaskDone {
		t.Errorf("after its time, the tasks are %+v, %v", list, err)
	}
}
