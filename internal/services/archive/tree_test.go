// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"errors"
	"slices"
	"testing"

	"tandem/internal/core/history"
)

func (w *world) latest(h *History) Moment {
	w.Helper()
	m, err := h.Find(w.Context(), Forever, Forever)
	w.must(err)
	return m
}

// The old site returns for a while after a restore. Each VM keeps its moments, and where both have one, the user chooses.
func TestOldSiteReturns(t *testing.T) {
	w, ctx := newWorld(t, 0), t.Context()
	old := w.newGuest(1)
	fire := lastOf(old.hours(1))
	restored := w.newGuest(2)
	w.must(restored.h.NoteRewind(ctx, w.now, w.latest(restored.h)))
	restored.hours(1)
	if m := w.latest(w.honest()); m.Branch != 2 || m.Base.Parent == 0 {
		t.Errorf("after the restore, the latest moment is %+v", m)
	}
	old.boot()
	both := lastOf(old.hours(1))
	after := restored.log()

	if m, err := w.honest().Find(ctx, after.time, after.time); err != nil || m.Branch != 2 {
		t.Errorf("a moment that only the new VM has: %+v, %v", m, err)
	}
	for _, at := range []history.Millis{both.time, Forever} {
		var choice *ChoiceError
		if _, err := w.honest().Find(ctx, at, at); !errors.As(err, &choice) || !slices.Equal(choice.Choices, []string{"00000001", "00000002"}) {
			t.Errorf("at %d: %v", at, err)
		}
	}
	if own, chosen := w.latest(restored.h), w.latest(restored.h.On("00000001")); own.Time != after.time || chosen.Time != both.time {
		t.Errorf("the branches end at %d and %d", own.Time, chosen.Time)
	}
	list, err := w.honest().Timeline(ctx)
	if w.must(err); len(list.Stretches) != 3 || list.Stretches[1].Continues != (Rewind{1, fire.run, fire.time}) || list.Authors[2].Cluster != "00000002" {
		t.Errorf("the timeline is %+v", list)
	}
	rehearsal := restored.h.NewRehearsal()
	if _, err := rehearsal.Thorough(ctx); err != nil || rehearsal.Rival == 0 {
		t.Errorf("the second writer was not noticed: %v", err)
	}
}

// The latest moment says so if a newer run has no base, and a base from the future is the latest only until the next.
func TestLatest(t *testing.T) {
	w := newWorld(t, 0)
	g := w.newGuest(1)
	end := lastOf(g.hours(1))
	w.now += 10 * hour
	g.boot()
	if m := w.latest(w.honest()); m.Time != end.time || m.Later != w.now {
		t.Errorf("before the first base of a run: %+v", m)
	}
	g.ahead = int64(365 * day)
	g.hours(1)
	g.ahead = 0
	g.log()
	end = lastOf(g.hours(1))
	if m := w.latest(w.honest()); m.Time != end.time || m.Later != 0 {
		t.Errorf("after a base from the future: %+v", m)
	}
}

// A refresh of a long history costs a few requests. It sees new log, a gap that was filled, and pruning.
func TestIndex(t *testing.T) {
	w := newWorld(t, 0)
	g := w.newGuest(1)
	for range 3 {
		g.hours(1)
		for range 1000 {
			g.log()
		}
	}
	late := w.names(logDir)[1500]
	withheld := w.objects[late]
	delete(w.objects, late)
	var x Index
	refresh := func(stretches int) *Meter {
		t.Helper()
		var m Meter
		got, err := x.Timeline(t.Context(), g.h.Metered(&m), w.now)
		want, again := g.h.Timeline(t.Context())
		if w.must(cmp.Or(err, again)); !slices.Equal(got.Stretches, want.Stretches) || len(got.Stretches) != stretches || want.Objects-got.Objects > 3 { // late segments and new packs are counted later
			t.Fatalf("the index has %+v, and the archive %+v", got, want)
		}
		return &m
	}
	refresh(2)
	w.objects[late] = withheld
	refresh(1)
	g.takeBase()
	g.log()
	if m := refresh(1); m.Lists.Load()+m.Gets.Load() > 3 || m.Listed.Load() > 400 {
		t.Errorf("a refresh took %d listings of %d objects, and %d downloads", m.Lists.Load(), m.Listed.Load(), m.Gets.Load())
	}
	w.now += 2 * reviewEvery
	_, err := w.prune(Pruning{Retention: Retention{Daily: usual.Daily}})
	w.must(err)
	refresh(2)
}

// An audit misses no object whose loss costs a moment, and does not mistake pruning for a loss.
func TestAudit(t *testing.T) {
	w := newWorld(t, 0)
	g := w.newGuest(1)
	facts := g.hours(6)
	facts = append(facts, g.takeBase())
	for _, name := range append(w.names(packsDir), w.names(logDir)...) {
		o := w.objects[name]
		delete(w.objects, name)
		lost := slices.ContainsFunc(facts, func(f fact) bool { return w.restore(f) != nil })
		if a, err := g.h.Audit(t.Context(), 0); err != nil || lost != (a.Damage != nil) {
			t.Errorf("without %s, a moment is lost: %t; the audit says %v, %v", name, lost, a.Damage, err)
		}
		w.objects[name] = o
	}
	for range 12 {
		g.hours(1)
		_, err := w.prune(usual)
		a, again := g.h.Audit(t.Context(), 0)
		w.must(cmp.Or(err, again, a.Damage))
	}
}
