// SPDX-License-Identifier: Apache-2.0

package etcd_test

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/etcd/etcdtest"
	"tandem/internal/cluster/registry"
)

// watched is a client with a watch, and another one that writes.
type watched struct {
	*testing.T
	server         *etcdtest.Server
	reader, writer *etcd.Client
}

func withWatch(t *testing.T, test func(w watched)) {
	synctest.Test(t, func(t *testing.T) {
		server := etcdtest.New(t)
		w := watched{t, server, server.Client(t, "a", filepath.Join(t.TempDir(), "guard")), server.Client(t, "b", "")}
		w.shows(w.reader.Current, "")
		go w.reader.Watch(t.Context(), func() {})
		synctest.Wait()
		test(w)
	})
}

func (w watched) add(c *etcd.Client, hosts ...string) {
	for _, name := range hosts {
		if s, err := c.Load(w.Context()); err != nil || c.SaveNode(w.Context(), s, client.Node{Name: name}) != nil {
			w.Fatal("can't add", name, err)
		}
	}
	synctest.Wait()
}

func (w watched) shows(read func(context.Context) (*registry.Snapshot, error), hosts string) {
	w.Helper()
	s, err := read(w.Context())
	if err != nil {
		w.Fatal(err)
	}
	var names string
	for _, h := range s.Nodes {
		names += h.Name
	}
	if names != hosts {
		w.Fatalf("the view has %q, want %q", names, hosts)
	}
}

func (w watched) latest(context.Context) (*registry.Snapshot, error) { return w.reader.Latest() }

// The watch keeps the view current without a read of all records, and a view that was handed out stays as it was.
func TestViewFollows(t *testing.T) {
	withWatch(t, func(w watched) {
		old, _ := w.reader.Latest()
		w.add(w.writer, "y", "x")
		scans := w.server.Scans.Load()
		if w.shows(w.reader.Current, "xy"); w.server.Scans.Load() != scans || len(old.Nodes) > 0 {
			w.Error("all was read again, or the old view has changed")
		}
		w.server.Down.Store(true)
		time.Sleep(time.Second)
		if _, err := w.reader.View(w.Context()); !errors.Is(err, etcd.ErrSilent) {
			w.Error("a stale view counts:", err)
		}
	})
}

// A view shares the records that have not changed with the view before it, but none with the result of Load.
func TestViewSharesRecords(t *testing.T) {
	withWatch(t, func(w watched) {
		save := func(label string) {
			if s, err := w.writer.Load(w.Context()); err != nil || w.writer.SaveNode(w.Context(), s, client.Node{Name: "a", Labels: []string{label}}) != nil {
				w.Fatal("can't save", label, err)
			}
			synctest.Wait()
		}
		label := func(read func(context.Context) (*registry.Snapshot, error)) *string {
			s, err := read(w.Context())
			if err != nil {
				w.Fatal(err)
			}
			return &s.Nodes[0].Labels[0]
		}
		save("ssd")
		first := label(w.reader.Current)
		*label(w.reader.Load) = "changed"
		if w.add(w.writer, "b"); label(w.reader.Current) != first {
			w.Error("a record that has not changed was decoded again")
		}
		if save("nvme"); *first != "ssd" || *label(w.reader.Current) != "nvme" {
			w.Errorf("the first view has %q, and the last one %q", *first, *label(w.reader.Current))
		}
	})
}

// A watch that hangs hides nothing, and one that has missed a compaction begins again.
func TestViewWithoutWatch(t *testing.T) {
	withWatch(t, func(w watched) {
		w.server.Deaf.Store(true)
		w.add(w.reader, "p")
		w.shows(w.reader.View, "p")
		w.add(w.writer, "q")
		w.shows(w.reader.Current, "pq")
		w.server.Forget()
		w.server.Deaf.Store(false)
		w.add(w.writer, "r")
		time.Sleep(2 * time.Second)
		w.shows(w.latest, "pqr")
	})
}

// A restored etcd is refused however often a host tries to write, and is followed once it is confirmed.
func TestViewAfterRestore(t *testing.T) {
	withWatch(t, func(w watched) {
		restore := w.server.Backup()
		w.add(w.writer, "x", "y", "z")
		if err := w.reader.Remember(); err != nil {
			w.Fatal(err)
		}
		restore()
		for range 10 {
			if err := w.reader.AddEvent(w.Context(), "vm", client.Event{}); !errors.Is(err, etcd.ErrForgot) {
				w.Fatal("the loss is hidden:", err)
			}
		}
		if err := w.writer.Confirm(w.Context()); err != nil {
			w.Fatal(err)
		}
		w.add(w.writer, "p", "q")
		w.shows(w.reader.Current, "pq")
		w.add(w.writer, "r")
		w.shows(w.latest, "pqr")
	})
}

// A restore that no guard could notice does not leave a mix of two histories for good.
func TestViewHeals(t *testing.T) {
	withWatch(t, func(w watched) {
		restore := w.server.Backup()
		w.add(w.writer, "x")
		restore()
		w.add(w.writer, "p", "q")
		time.Sleep(time.Minute)
		w.shows(w.reader.View, "pq")
	})
}
