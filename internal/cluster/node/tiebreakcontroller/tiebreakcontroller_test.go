// SPDX-License-Identifier: Apache-2.0

package tiebreakcontroller

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/etcd/etcdtest"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/system"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/tiebreak"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/volume"
)

// plainForks knows of no copy that is waiting.
type plainForks struct{ Forks }

func (plainForks) ForkAt(_ string, cl registry.Claim) registry.Fork {
	return registry.Fork{Claims: []registry.Claim{cl}}
}

func newController(t *testing.T, name string) *Controller {
	lh := &local.Host{Options: local.Options{State: t.TempDir(), Run: t.TempDir(), Log: slog.New(slog.DiscardHandler), System: system.Linux{}}}
	rc := records.NewRecords(lh)
	rc.SetSettings(&local.Settings{Name: name})
	return NewController(Parts{Forks: plainForks{}, Local: lh, Records: rc, Table: processes.NewTable(lh, rc, nil, nil), Health: health.NewMonitor(lh, rc)})
}

// A promise is stored before it is answered, and both have the formats of release 0.10. A request without a term is refused.
func TestPromiseFormats(t *testing.T) {
	const claim = `{"epoch":3,"owner":"p","disk":3,"node":"a","reserved":true}`
	k := newController(t, "a")
	path := filepath.Join(k.Local.Run, heldFile)
	if err := errors.Join(os.WriteFile(path, []byte(`{"db": {"claim": `+claim+`, "promised": false}}`), 0o600), k.Load()); err != nil {
		t.Fatal(err)
	}
	if _, err := k.Promise(t.Context(), nil); err == nil {
		t.Error("a promise without a term was granted")
	}
	answer, err := k.Promise(t.Context(), url.Values{"turn": {"9s"}, "promise": {"70s"}})
	text, _ := json.Marshal(answer)
	const want = `{"@term":{"turn_ns":9000000000,"promise_ns":70000000000},"@claims":{"db":` + claim + `}}`
	if left, _ := os.ReadFile(path); err != nil || string(text) != want || !strings.HasPrefix(string(left), `{"db":{"claim":`+claim+`,"promised":true`) {
		t.Errorf("it answers %s, %v, and leaves %s", text, err, left)
	}
}

// The next daemon knows of a used reservation from either note alone. A VM without replicated disks has only the one in the
// state directory, and a restored state directory leaves only the one beside the disks.
func TestUseSurvivesRestart(t *testing.T) {
	claim := registry.Claim{Epoch: 3, Owner: "p", Node: "a"}
	for _, lost := range []string{local.DisksDir, local.TiesDir} {
		first := newController(t, "a")
		state := first.Local.State
		if err := errors.Join(os.MkdirAll(filepath.Join(state, local.DisksDir, "db"), 0o700), first.Load(), first.give("db", claim), os.RemoveAll(filepath.Join(state, lost))); err != nil {
			t.Fatal(err)
		}
		next := NewController(first.Parts)
		if err := next.Load(); err != nil || len(next.used) != 1 || next.used["db"] != claim {
			t.Errorf("without %s, the used reservations are %v; %v", lost, next.used, err)
		}
	}
}

// The other server can't bind this one for ever, and no promise is made that the next daemon would not know of.
func TestRefusedPromises(t *testing.T) {
	k := newController(t, "a")
	for _, query := range []string{"turn=1s", "turn=1s&promise=1h", "turn=-1s&promise=1s", "turn=1s&promise=soon"} {
		values, _ := url.ParseQuery(query)
		if _, err := k.Promise(t.Context(), values); !errors.As(err, new(client.Failure)) {
			t.Errorf("%s: %v", query, err)
		}
	}
	k.Local.Run = filepath.Join(k.Local.Run, "missing")
	if _, err := k.Promise(t.Context(), nil); err == nil {
		t.Error("a promise is made that could not be stored")
	}
}

// The planner may start a VM as soon as its reservation is gone. So that lasts until the records no longer call the idle disks current.
func TestOverruleWaitsForReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newController(t, "b")
		k.client = etcdtest.New(t).Client(t, "b", "")
		load := func() *registry.Snapshot {
			s, err := k.client.Load(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		claim, disk := registry.Claim{Epoch: 1, Owner: "primary", Node: "a", Reserved: true}, volume.NewReplicated().Address()
		if err := k.client.ReplaceClaim(t.Context(), load(), "db", claim); err != nil {
			t.Fatal(err)
		}
		for _, reported := range [][]registry.Claim{{claim}, nil} {
			s, files := load(), registry.DiskFiles{Disks: map[string]registry.DiskFile{disk: {}}, Claims: reported}
			s.Nodes, s.Storage = []client.Node{{Name: "b"}}, map[string]registry.Storage{"b": {VMs: map[string]registry.DiskFiles{"db": files}}}
			s.VMs, k.view = []registry.VM{{Name: "db", Spec: vmspec.Parse(client.Spec{Disks: []client.Disk{client.Disk(disk)}})}}, s
			err := k.write(t.Context(), tiebreak.Action{Kind: tiebreak.Overrule, VM: "db", Claim: registry.Claim{Epoch: 1, Owner: "primary", Node: "a"}})
			if got := load().Claims["db"].Reserved; got != (reported != nil) || errors.Is(err, etcd.ErrChanged) != got {
				t.Errorf("the disks are current for %v, and the reservation remains: %v; %v", reported, got, err)
			}
		}
		k.Local.Wait()
	})
}
