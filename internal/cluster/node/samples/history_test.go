// SPDX-License-Identifier: Apache-2.0

package samples

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/history"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// Samples become the history of their VMs once their minute is over, once, whoever took
// them; what a VM leaves behind goes with it.
func TestHistoryWriter(t *testing.T) {
	w := historyWriter{dir: filepath.Join(t.TempDir(), historyDir), log: slog.New(slog.DiscardHandler)}
	begin := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	var list []client.Sample
	for i := range 200 {
		x := client.Sample{VM: "web", Node: "a", State: "Solo", Time: begin.Add(time.Duration(i) * time.Second), Lag: float64(i % 60)}
		if i >= 90 {
			x.Node, x.State, x.CPU, x.Answers = "b", "Protected", new(0.5), new(i >= 100)
		}
		list = append(list, x)
	}
	for _, now := range []int{122, 126, 130, 200} {
		if at := begin.Add(time.Duration(now) * time.Second); w.due(at) != (now == 122 || now == 126 || now == 200) {
			t.Errorf("%d s: due %v", now, w.due(at))
		} else if w.due(at) {
			w.add(list[:now], at)
		}
	}
	h, err := history.OpenReadOnly(filepath.Join(w.dir, "web"))
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	_, got, err := h.Read(begin, begin.Add(time.Hour), 100)
	if len(got) != 3 || err != nil {
		t.Fatalf("%d minutes, %v", len(got), err)
	}
	first, second := named(got[0].Mean), named(got[1].Mean)
	if _, known := first["guest_cpu"]; known || first["execution_lag_seconds"] != 29.5 || first["protected"] != 0 {
		t.Errorf("%v", first)
	}
	if second["guest_cpu"] != 0.5 || second["protected"] != 0.5 || second["service_answers"] < 0.6 || named(got[1].Most)["execution_lag_seconds"] != 59 {
		t.Errorf("%v", second)
	}
	w.forget(&registry.Snapshot{VMs: []registry.VM{{Name: "web"}}})
	if _, err := os.Stat(filepath.Join(w.dir, "web")); err != nil {
		t.Error(err)
	}
	w.forget(&registry.Snapshot{})
	if _, err := os.Stat(filepath.Join(w.dir, "web")); err == nil {
		t.Error("the history of a VM that is no more is there")
	}
}

// What a guest used is told only of copies that tell it, and never of one before them.
func TestGuestSamples(t *testing.T) {
	s, now := series{}, time.Unix(1000, 0)
	for _, g := range []*control.Guest{nil, {Busy: 1}, {Busy: 2, DiskRead: 4096, Sent: 100}, {Busy: 0.1}} {
		s.add("a", "web", control.Status{Guest: g}, now)
		now = now.Add(2 * time.Second)
	}
	if s.list[0].CPU != nil || s.list[2].CPU != nil {
		t.Errorf("%+v", s.list)
	}
	if x := s.list[1]; *x.CPU != 0.5 || *x.DiskRead != 2048 || *x.Sent != 50 || *x.Received != 0 {
		t.Errorf("%+v", x)
	}
}

// History counts a second as protected only if ft status said so. Samples of older daemons count as before.
func TestHistoryCountsOutages(t *testing.T) {
	p := pointOf(time.Now(), []client.Sample{{State: "Protected", Protected: new(false)}, {State: "Protected", Protected: new(true)}, {State: "Protected"}, {State: "Solo"}})
	if got := named(p.Mean)["protected"]; got != 0.5 {
		t.Errorf("protected for %v of the time, want 0.5", got)
	}
}

// A sample is what was counted since the status before it; a counter that began again gives
// none.
func TestSeries(t *testing.T) {
	s, now := series{}, time.Unix(1000, 0)
	for _, st := range []control.Status{
		{LogSentBytes: 1000, OutputDelay: 1, Outputs: 10},
		{LogSentBytes: 3000, OutputDelay: 1.5, Outputs: 20, LagSeconds: 0.25, CPUShare: 1, Epoch: 2, State: "Protected"},
		{LogSentBytes: 3000, OutputDelay: 1.5, Outputs: 20},
		{LogSentBytes: 10},
	} {
		s.add("a", "web", st, now)
		now = now.Add(2 * time.Second)
	}
	want := []client.Sample{
		{Time: time.Unix(1002, 0).UTC(), VM: "web", Node: "a", Epoch: 2, State: "Protected", Lag: 0.25, LogRate: 1000, Delay: 0.05, Outputs: 5, Share: 1},
		{Time: time.Unix(1004, 0).UTC(), VM: "web", Node: "a"},
	}
	if !slices.Equal(s.list, want) {
		t.Errorf("%+v", s.list)
	}
	for i := range uint64(2 * keptSamples) {
		s.add("a", "web", control.Status{Outputs: i}, now.Add(time.Duration(i)*time.Second))
	}
	if len(s.list) != keptSamples {
		t.Errorf("%d samples are kept", len(s.list))
	}
}
