// SPDX-License-Identifier: Apache-2.0

package report

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/availability"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/probe"
	"tandem/internal/cluster/registry"
)

// The record's clock follows most of the machines, so a step of one machine's clock does not move it.
func TestClockStep(t *testing.T) {
	const hour, bit = time.Hour, 20 * time.Millisecond
	for name, c := range map[string]struct {
		own    time.Duration
		others []time.Duration
		want   time.Duration
	}{
		"all agree":                        {bit, []time.Duration{-bit, 3 * bit}, bit},
		"its own clock steps":              {hour, []time.Duration{0, 0}, 0},
		"and only one machine answers":     {-hour, []time.Duration{0}, 0},
		"another clock steps":              {0, []time.Duration{hour, 0}, 0},
		"and only that machine answers":    {0, []time.Duration{hour}, 0},
		"it has booted with a wrong clock": {0, []time.Duration{hour, hour}, hour},
		"all clocks are corrected":         {-hour, []time.Duration{-hour, -hour}, -hour},
		"the only machine is corrected":    {hour, nil, hour},
	} {
		var rec clock
		if rec.set(c.own, c.others); time.Duration(rec.offset.Load()) != c.want {
			t.Errorf("%s: the clock has moved by %v, and should have by %v", name, time.Duration(rec.offset.Load()), c.want)
		}
	}
}

// A journal continues until its server last looked, although it was written only at the last change. A damaged one is ignored.
func TestJournal(t *testing.T) {
	parts := Parts{Local: &local.Host{Options: local.Options{State: t.TempDir()}}}
	rec := NewRecorder(parts)
	began := rec.clock.now()
	look := func(seconds availability.Millis) {
		rec.observedUntil = began + seconds*availability.Second
		s := availability.Sighting{State: client.StateServed, Tests: availability.Tests{MaxAge: availability.OneDay}}
		if rec.trackOf(registry.VM{Name: "db"}).Note(s, rec.observedUntil) {
			rec.changed()
		}
		if err := rec.KeepJournal(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	look(0)
	path := filepath.Join(parts.Local.State, journalFile)
	written, _ := os.ReadFile(path)
	look(600)
	if now, _ := os.ReadFile(path); string(now) != string(written) {
		t.Error("the journal was written without a change")
	}
	if got := NewRecorder(parts).tracks["db"].Spans.Seconds(began, rec.observedUntil); got != (client.Seconds{Served: 600}) {
		t.Errorf("the next daemon knows of %+v", got)
	}
	for _, text := range []string{"", "null", `{"db":null}`, `{"db":{"spans":[{"from":9,"to":1}]}}`, string(written[:len(written)/2])} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if tracks := loadJournal(path); tracks == nil || len(tracks) > 0 {
			t.Errorf("%q gives %v", text, tracks)
		}
	}
}

// A check that fails and passes again between two looks is reported once, and a question for the address counts only without checks.
func TestSumOfTests(t *testing.T) {
	now, c, tr := time.Now(), &clock{began: time.Now()}, &track{}
	address := probe.ServiceTest{Usable: true, Fails: true}
	check := probe.ServiceTest{Check: true, Usable: true, Passed: now, Broke: now.Add(-time.Minute), Resumed: now, Broken: true, MaxAge: time.Hour}
	for _, missed := range []bool{true, false} {
		if got := tr.sum([]probe.ServiceTest{address, check}, c); got.Result != availability.Passing || got.Missed != missed || got.Partial {
			t.Errorf("%+v", got)
		}
	}
	if got := tr.sum([]probe.ServiceTest{address, {Check: true}}, c); got.Result != availability.Failing || !got.Partial || got.Checks {
		t.Errorf("%+v", got)
	}
}

// A period is a month or some days, up to the present. Anything else is refused with the remedy.
func TestPeriods(t *testing.T) {
	present := time.Date(2027, 1, 2, 12, 0, 0, 0, time.UTC)
	for _, c := range []struct{ month, days, want string }{
		{"", "", "2027-01-01 2027-01-02"}, {"last", "", "2026-12-01 2027-01-01"}, {"2024-2", "", "2024-02-01 2024-03-01"}, {"2026-11", "", "2026-11-01 2026-12-01"},
		{"", "3", "2026-12-31 2027-01-02"}, {"2027-02", "", "has not begun"}, {"2026-13", "", "like 2027-01"}, {"January", "", "like 2027-01"},
		{"", "0", "from 1 to 366"}, {"", "367", "from 1 to 366"}, {"2026-11", "3", "not both"},
	} {
		from, to, err := periodOf(c.month, c.days, present)
		got := from.Format(time.DateOnly) + " " + to.Format(time.DateOnly)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
