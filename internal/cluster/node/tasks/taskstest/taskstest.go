// SPDX-License-Identifier: Apache-2.0

// Package taskstest runs parts of the daemon with their tasks, without the rest of it.
package taskstest

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/base/child"
	"tandem/internal/base/testhook"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/registry"
)

func init() { testhook.Breakpoints = true }

// Host is the only host, a, of a cluster with a real etcd. It runs no guests.
type Host struct {
	*testing.T
	Local   *local.Host
	Records *records.Records
	Runner  *tasks.Runner
	// Admin is the context of an administrator's requests.
	Admin context.Context

	wire Wiring
	stop func()
}

// Wiring makes the parts under test for one run of the daemon, and returns what they do in each turn of its loop, or nil.
type Wiring func(*Host) func(context.Context, *etcd.Client, *registry.Snapshot)

// New starts a Host.
func New(t *testing.T, wire Wiring) *Host {
	t.Helper()
	h := &Host{T: t, wire: wire, stop: func() {}, Admin: api.WithGrant(t.Context(), api.Grant{Role: client.Admin, By: api.ByToken, Name: "alice"})}
	h.Local, h.Records = recordstest.Host(t, "a")
	h.Records.Connect(h.serveEtcd())
	c, s := h.Load()
	h.Must(c.SaveNode(t.Context(), s, client.Node{Name: "a"}))
	t.Cleanup(func() { h.stop() })
	h.Restart()
	return h
}

func (h *Host) serveEtcd() *etcd.Client {
	dir := h.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	ca, err := certs.NewCA("test")
	addrs, other := child.FreeAddrs(2)
	h.Must(err, other)
	h.Must(ca.Save(dir), ca.SaveHost(dir, "node", net.IPv4(127, 0, 0, 1)))
	cfg := etcd.ServerConfig{Name: "a", Dir: file("etcd"), Client: "https://" + addrs[0], Peer: "https://" + addrs[1], Members: "a=https://" + addrs[1],
		CA: file("ca.pem"), Cert: file("node.pem"), Key: file("node.key"), Cluster: "test", NoSync: true, Log: file("log")}
	server, err := etcd.Serve(h.Context(), cfg)
	h.Must(err)
	h.Cleanup(server.Close)
	c, err := etcd.Dial(etcd.Config{Endpoints: []string{cfg.Client}, CA: cfg.CA, Cert: cfg.Cert, Key: cfg.Key, Cluster: cfg.Cluster, Node: "a", Guard: file("guard")})
	h.Must(err)
	h.Cleanup(func() { c.Close() })
	h.Must(c.Found(h.Context()))
	return c
}

// Restart replaces the parts by new ones, which know only the records and the files.
func (h *Host) Restart() {
	h.stop()
	ctx, cancel := context.WithCancel(h.Context())
	h.stop = func() { cancel(); h.Local.Wait() }
	h.Runner = tasks.NewRunner(h.Local, h.Records, nil)
	turn := h.wire(h)
	h.Local.StartWork(ctx)
	h.Local.Go(func() {
		local.Every(ctx, local.LookTime, func() {
			c, s, err := h.Records.View(ctx)
			if err != nil {
				return
			}
			s = s.Clone()
			if turn != nil {
				turn(ctx, c, s)
			}
			h.Records.SetNewest(s)
			h.Records.Changed.Raise()
			h.Runner.Keep(ctx, s, time.Now())
		})
	})
}

// Must ends the test at an error.
func (h *Host) Must(errs ...error) {
	h.Helper()
	if err := errors.Join(errs...); err != nil {
		h.Fatal(err)
	}
}

// Refused checks that an error has a text.
func (h *Host) Refused(err error, text string) {
	h.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		h.Fatalf("%v; want a refusal with %q", err, text)
	}
}

// Load returns the records.
func (h *Host) Load() (*etcd.Client, *registry.Snapshot) {
	c, s, err := h.Records.Load(h.Context())
	h.Must(err)
	return c, s
}

// Run begins a task, calls at while it waits at each of its breakpoints, and returns it when it has ended without leaving its files.
func (h *Host) Run(kind client.TaskKind, begin func() error, at func(id, point string)) (t client.Task) {
	h.Helper()
	dir := filepath.Join(h.Local.Run, tasks.BreakpointsDir, string(kind))
	h.Must(os.MkdirAll(dir, 0o700), begin())
	defer os.RemoveAll(dir)
	var id, point string
	for !t.Over() {
		recordstest.Eventually(h.T, "the task goes on from "+point, func() bool {
			files, _ := os.ReadDir(dir)
			for _, f := range files {
				if info, err := f.Info(); err == nil && info.Size() == 0 {
					id, point, _ = strings.Cut(f.Name(), ".")
					at(id, point)
					return os.WriteFile(filepath.Join(dir, f.Name()), []byte("go"), 0o600) == nil
				}
			}
			t, _ = h.Runner.Get(h.Admin, id)
			return t.Over()
		})
	}
	if left, _ := filepath.Glob(filepath.Join(h.Local.State, "*", ".task-*")); len(left) > 0 {
		h.Errorf("the task has left %q", left)
	}
	return t
}

// Finish is Run for a task that must be done, although the daemon restarts at each breakpoint.
func (h *Host) Finish(kind client.TaskKind, begin func() error) client.Task {
	h.Helper()
	t := h.Run(kind, begin, func(string, string) { h.Restart() })
	h.Must(t.Err())
	return t
}

// CancelEverywhere cancels a task after its first phase, the next one after its second, and so on. It calls undone for
// each, and returns when one is done because it had committed.
func (h *Host) CancelEverywhere(kind client.TaskKind, begin func() error, undone func()) {
	h.Helper()
	for phases := 1; ; phases++ {
		passed, want := 0, client.TaskDone
		t := h.Run(kind, begin, func(id, point string) {
			if point == "after-undo" {
				h.Restart()
			} else if strings.HasPrefix(point, "after-") {
				passed++
				if passed != phases {
					return
				}
				if _, err := h.Runner.Cancel(h.Admin, id); err == nil {
					want = client.TaskCancelled
				}
			}
		})
		if t.State != want || phases == 1 && want == client.TaskDone {
			h.Fatalf("cancelled after phase %d: %+v", phases, t)
		}
		if want == client.TaskDone {
			return
		}
		undone()
	}
}
