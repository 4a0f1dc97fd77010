// SPDX-License-Identifier: Apache-2.0

package ties

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/etcd/etcdtest"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/site"
)

// A write without an answer may or may not be stored. So neither this daemon nor the next may use the reservation after one.
func TestUnansweredWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, lh := etcdtest.New(t), &local.Host{Options: local.Options{State: t.TempDir(), Run: t.TempDir(), Log: slog.New(slog.DiscardHandler)}}
		c, rc := server.Client(t, "a", ""), records.NewRecords(lh)
		rc.SetSettings(&local.Settings{Name: "a"})
		k := NewKeeper(lh, rc, nil, nil)
		if err := c.TakeEpoch(t.Context(), "db", 1, "primary"); err != nil {
			t.Fatal(err)
		}
		for at, step := range []struct {
			write    func(context.Context, *etcd.Client, *registry.Snapshot, string) error
			answered bool
		}{{k.reserve, false}, {k.reserve, true}, {k.release, false}} {
			server.Down.Store(false)
			s, err := c.Load(t.Context())
			server.Down.Store(!step.answered)
			failed, next := step.write(t.Context(), c, s, "db"), NewKeeper(lh, rc, nil, nil)
			if err := errors.Join(err, next.Load()); err != nil || (failed == nil) != step.answered {
				t.Fatal(at, err, failed)
			}
			if k.Held("db").Reserved != step.answered || next.Held("db") != k.Held("db") {
				t.Errorf("step %d: the daemon holds %+v, and the next one %+v", at, k.Held("db"), next.Held("db"))
			}
		}
	})
}

// The planner may start a VM as soon as its reservation is gone. So that lasts until the records no longer call the idle disks current.
func TestOverruleWaitsForReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lh := &local.Host{Options: local.Options{State: t.TempDir(), Run: t.TempDir(), Log: slog.New(slog.DiscardHandler)}}
		c, rc := etcdtest.New(t).Client(t, "b", ""), records.NewRecords(lh)
		rc.SetSettings(&local.Settings{Name: "b"})
		k := NewKeeper(lh, rc, nil, processes.NewTable(lh, rc, nil, nil))
		load := func() *registry.Snapshot {
			s, err := c.Load(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		claim, disk := registry.Claim{Epoch: 1, Owner: "primary", Node: "a", Reserved: true}, site.NewReplicated()
		if err := c.ReplaceClaim(t.Context(), load(), "db", claim); err != nil {
			t.Fatal(err)
		}
		v := client.VM{Name: "db", Spec: client.Spec{Disks: []client.Disk{client.Disk(disk)}}}
		for _, reported := range [][]registry.Claim{{claim}, nil} {
			s, files := load(), registry.DiskFiles{Disks: map[string]registry.DiskFile{disk: {}}, Claims: reported}
			s.Nodes, s.Storage = []client.Node{{Name: "b"}}, map[string]registry.Storage{"b": {VMs: map[string]registry.DiskFiles{"db": files}}}
			err := k.overrule(t.Context(), c, s, v)
			if got := load().Claims["db"].Reserved; err != nil || got != (reported != nil) {
				t.Errorf("the disks are current for %v, and the reservation remains: %v; %v", reported, got, err)
			}
		}
	})
}
