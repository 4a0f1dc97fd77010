// SPDX-License-Identifier: Apache-2.0

package health

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/node/system"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/services/netswitch"
	"tandem/internal/services/store"
)

const testStore = "store 127.0.0.3:10809"

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func second(n int) time.Time { return noon.Add(time.Duration(n) * time.Second) }

// viewWith is a view of a VM on a store, with the reports of the hosts b and c.
func viewWith(reports []*registry.Report) *judge.View {
	s := &registry.Snapshot{Alive: map[string]registry.Alive{"b": {Health: reports[0]}, "c": {Health: reports[1]}}}
	db := registry.VMInfo{VM: registry.VM{Name: "db", Power: true, FT: true}, Health: []client.Component{{Kind: client.KindStore, Name: "127.0.0.3:10809"}}}
	return judge.SurveyOf(s, noon).View([]registry.VMInfo{db}, nil)
}

// What a host saw while etcd had no quorum is recorded afterwards, once, even if its daemon was
// restarted. A host that was cut off from a working cluster blames nobody.
func TestOutagesAreRecordedAfterwards(t *testing.T) {
	gap := registry.Span{From: second(1), To: second(60)}
	late := []string{"outage etcd @1", "recovered etcd @60",
		"outage " + testStore + " @10", "recovered " + testStore + " @20"}
	for name, c := range map[string]struct {
		others []*registry.Report
		want   []string
	}{
		"no quorum":           {[]*registry.Report{{Gap: gap}, {Gap: registry.Span{From: second(0), To: second(61)}}}, late},
		"cut off":             {[]*registry.Report{{}, {}}, nil},
		"one after the other": {[]*registry.Report{{Gap: gap}, {Gap: registry.Span{From: second(61), To: second(66)}}}, nil},
		"old daemon":          {[]*registry.Report{{Gap: gap}, nil}, nil},
	} {
		var log registry.ComponentLog
		save := func(next registry.ComponentLog) error { log = next; return nil }
		for range 2 { // the second host saw the same
			h, path := &Monitor{}, filepath.Join(t.TempDir(), journalFile)
			h.View.Store(viewWith(c.others))
			w := newOutageWriter(path, h)
			w.Node = "a"
			if err := w.step(log, second(1), save); err != nil {
				t.Fatal(err)
			}
			h.note(testStore, "broken", second(10))
			h.note(testStore, "broken", second(11))
			h.note(testStore, "", second(20))
			w.collect()
			w = newOutageWriter(path, h)
			w.Node = "a"
			for at := 60; at < 75; at++ {
				if err := w.step(log, second(at), save); err != nil {
					t.Fatal(err)
				}
			}
		}
		var got []string
		for _, e := range log.Unsent {
			got = append(got, fmt.Sprintf("%s %s @%.0f", e.Kind, e.Subject, e.Time.Sub(noon).Seconds()))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// The checks tell a working store or switch from one that is gone, and a served export from a missing one.
func TestChecks(t *testing.T) {
	listen := func() net.Listener {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		return ln
	}
	dir, disks, ports := t.TempDir(), listen(), listen()
	if err := os.WriteFile(filepath.Join(dir, "db.raw"), make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan error, 2)
	go func() { ended <- store.Serve(ctx, disks, store.Config{Folder: dir}) }()
	go func() { ended <- netswitch.Serve(ctx, ports, netswitch.Config{}) }()
	at := disks.Addr().String()
	targets := judge.TargetsOf([]registry.VM{{Spec: vmspec.Parse(client.Spec{Disks: []client.Disk{client.Disk("nbd://" + at + "/db"), client.Disk("nbd://" + at + "/gone")}, Network: "switch:" + ports.Addr().String()})},
		{Spec: vmspec.Parse(client.Spec{Network: "tap:x,bridge=tandem-none"})}})
	failing := func() (list []string) {
		var local checker
		for range judge.FailuresToReport {
			(&localChecks{devices: system.Linux{}, bridges: map[string]system.BridgeWatch{}}).run(&local, &judge.View{Targets: targets}, time.Now())
		}
		for _, check := range local.Checks() {
			if check.Trouble != "" {
				list = append(list, check.Subject)
			}
		}
		for _, each := range targets {
			found := check(t.Context(), each)
			for subject, trouble := range found.troubles {
				if trouble != "" {
					list = append(list, subject)
				}
			}
		}
		slices.Sort(list)
		return list
	}
	recordstest.Eventually(t, "only what is missing fails", func() bool { return slices.Equal(failing(), []string{"bridge tandem-none", "export " + at + "/gone"}) })
	recordstest.Eventually(t, "the store tells its space", func() bool { return check(t.Context(), targets["store "+at]).space.Size > 0 })
	stop()
	if err := errors.Join(<-ended, <-ended); err != nil {
		t.Fatal(err)
	}
	if got, want := failing(), []string{"bridge tandem-none", "store " + at, "switch " + ports.Addr().String()}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// An outage keeps its start, and shows its present cause.
func TestCauseOfOutageChanges(t *testing.T) {
	var ch checker
	for i, trouble := range []string{"read-only", "read-only", "not mounted"} {
		ch.note("drive", trouble, noon.Add(time.Duration(i)*time.Second))
	}
	if c := ch.Checks()[0]; c.Trouble != "not mounted" || !c.Since.Equal(noon) {
		t.Errorf("%+v", c)
	}
}
