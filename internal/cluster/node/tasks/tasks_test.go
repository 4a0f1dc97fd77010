// SPDX-License-Identifier: Apache-2.0

package tasks_test

import (
	"context"
	"net"
	"net/url"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/node/tasks/taskstest"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nbd"
	"tandem/internal/services/store"
)

// script is work that notes what it does.
type script struct {
	log   *[]string
	Fails string
}

func (w *script) Phases() (list []tasks.Phase) {
	for _, name := range []string{"one", "two", "three"} {
		list = append(list, tasks.Phase{Name: name, Commits: name == "three", Do: func(_ context.Context, r *tasks.Run) error {
			if *w.log = append(*w.log, name); name == w.Fails {
				return api.Refuse("it has failed")
			}
			_, err := r.EmptyDir(local.DisksDir)
			return err
		}})
	}
	return list
}

func (w *script) Undo(context.Context, *tasks.Run) error { *w.log = append(*w.log, "undo"); return nil }

const kind = client.TaskRestore

type bed struct {
	*taskstest.Host
	log []string
}

func newBed(t *testing.T) *bed {
	t.Parallel()
	b := &bed{}
	b.Host = taskstest.New(t, func(h *taskstest.Host) func(context.Context, *etcd.Client, *registry.Snapshot) {
		h.Runner.Register(kind, tasks.Kind{Role: client.Admin, New: func() tasks.Work { return &script{log: &b.log} }})
		return nil
	})
	return b
}

func (b *bed) begin(fails string, locks registry.Locks, need registry.Need) error {
	need.Host = "a"
	_, err := b.Runner.Begin(b.Admin, tasks.Request{Kind: kind, VM: "db", Locks: locks, Work: &script{&b.log, fails},
		Accept: func(ctx context.Context, r *tasks.Run) error { return r.Reserve(ctx, need) }})
	return err
}

func (b *bed) did(want string) {
	b.Helper()
	b.Restart() // so that nothing writes the log
	if got := strings.Join(b.log, " "); got != want {
		b.Errorf("it did %q, want %q", got, want)
	}
	b.log = nil
}

// A restart repeats only the phase that was not recorded. A failure or a cancellation undoes the task, unless it has committed.
func TestPhases(t *testing.T) {
	b := newBed(t)
	begin := func(fails string) func() error {
		return func() error { return b.begin(fails, registry.Locks{}, registry.Need{}) }
	}
	b.Finish(kind, begin(""))
	b.did("one one two two three three")
	failed := b.Run(kind, begin("two"), func(string, string) {})
	if b.did("one two undo"); failed.State != client.TaskFailed || failed.Error != "it has failed" || failed.By != "token alice" {
		t.Errorf("%+v", failed)
	}
	b.CancelEverywhere(kind, begin(""), func() {})
	b.did("one undo undo one two undo undo one two three")
}

// While a task runs, others can have neither its VM nor its space, and a refusal leaves no record. Only who could have begun it cancels it.
func TestRefusals(t *testing.T) {
	b := newBed(t)
	var st syscall.Statfs_t
	b.Must(syscall.Statfs(b.Local.State, &st))
	most := registry.Need{Disks: st.Bavail * uint64(st.Bsize) / 3 * 2}
	b.Run(kind, func() error { return b.begin("", registry.Locks{Changes: "db"}, most) }, func(id, point string) {
		if point != "in-one" {
			return
		}
		b.Refused(b.begin("", registry.Locks{}, most), "other tasks, which have claimed")
		b.Refused(b.begin("", registry.Locks{}, registry.Need{Memory: 1 << 50}), "more free memory")
		b.Refused(b.begin("", registry.Locks{Reads: "db"}, registry.Need{}), "tandem task wait "+id)
		for text, g := range map[string]api.Grant{"needs the role admin": {Role: client.Operate}, "there is no task": {Role: client.Admin, Scope: client.Scope{VMs: []string{"web"}}}} {
			_, err := b.Runner.Cancel(api.WithGrant(t.Context(), g), id)
			b.Refused(err, text)
		}
		if _, err := b.Runner.Wait(b.Admin, id, url.Values{"timeout": {"0s"}}); !client.NotYet.Is(err) {
			t.Errorf("a wait: %v", err)
		}
	})
	if list, err := b.Runner.List(b.Admin, nil); err != nil || len(list) != 1 || list[0].State != client.TaskDone {
		t.Errorf("%+v, %v", list, err)
	}
}

// Two tasks can't both have the space of a store, whichever of its disks they name.
func TestSpaceInStore(t *testing.T) {
	b, dir := newBed(t), t.TempDir()
	var st syscall.Statfs_t
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	b.Must(err, syscall.Statfs(dir, &st), os.WriteFile(dir+"/one.raw", make([]byte, 1<<20), 0o600))
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait)
	serving.Go(func() { _ = store.Serve(t.Context(), ln, store.Config{Folder: dir}) })
	recordstest.Eventually(t, "the store knows its space", func() bool {
		found, _ := nbd.Probe(t.Context(), "nbd://"+ln.Addr().String(), nil)
		return found.Space.Size > 0
	})
	claim := func(disk string) error {
		return b.begin("", registry.Locks{}, registry.Need{Stores: map[string]uint64{"nbd://" + ln.Addr().String() + disk: st.Bavail * uint64(st.Bsize) / 3 * 2}})
	}
	b.Run(kind, func() error { return claim("/one") }, func(_, point string) {
		if point == "in-one" {
			b.Refused(claim("/two"), "is too full")
		}
	})
}

// A task whose host is down does not seem to progress, neither alone nor in the list.
func TestHostIsDown(t *testing.T) {
	b := newBed(t)
	c, s := b.Load()
	b.Must(c.SaveNode(b.Admin, s, client.Node{Name: "b"}))
	recordstest.Eventually(t, "b is a member", func() bool { _, member := b.Records.Newest().Node("b"); return member })
	c, s = b.Load()
	b.Must(c.AddTask(b.Admin, s, registry.Task{Generation: s.Identity.Generation, Updated: time.Now(),
		Task: client.Task{ID: "t", Role: client.Operate, Kind: kind, Host: "b", State: client.TaskRunning, Doing: "copying", Left: 6}}))
	one, err := b.Runner.Get(b.Admin, "t")
	list, other := b.Runner.List(b.Admin, nil)
	b.Must(err, other)
	for _, got := range []client.Task{one, list[0]} {
		if got.Doing != "waiting for b, which is down" || got.Left != 0 {
			t.Errorf("the task is %q, with %d s left", got.Doing, got.Left)
		}
	}
}
