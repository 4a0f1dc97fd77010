// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"tandem/internal/core/history"
)

var seeds = flag.Uint64("seeds", 2, "how many random sequences TestRandomPruning tries")

const (
	keep  = 12 * hour
	daily = 4 * day
)

var usual = Pruning{Retention: Retention{time.Duration(keep) * time.Millisecond, time.Duration(daily) * time.Millisecond}}

// model knows which moments must be restorable.
type model struct {
	*world
	guests []*guest
	facts  []fact
	latest map[*guest]fact
	daily  map[[2]uint64]fact // the first base of each branch and day
	theft  history.Millis     // when the first object was forged
	pruned Pruned
}

// Writers, forgers, wrong clocks and crashes come in random order, and no pruning deletes a moment that the retention promises.
// A forger who goes unnoticed for the whole retention is a writer like any other, and leaves only the days before.
func TestRandomPruning(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &model{world: newWorld(t, seed), latest: map[*guest]fact{}, daily: map[[2]uint64]fact{}, theft: Forever}
			m.guests = []*guest{m.newGuest(Branch(seed % 2)), m.newGuest(2), m.newGuest(3)}
			for step := range 300 {
				m.now += history.Millis(m.rng.Uint64N(uint64(hour)))
				if m.write(m.guests[m.rng.IntN(1+step/50%3)]); step > 240 {
					m.forge()
				}
				if m.rng.IntN(20) == 0 || step >= 240 && step%4 == 0 {
					m.pruneSomehow()
					m.check()
				}
			}
			if m.pruned.Bases == 0 || m.pruned.Segments == 0 || m.pruned.Packs == 0 {
				t.Errorf("pruning has deleted only %+v", m.pruned)
			}
		})
	}
}

func (m *model) write(g *guest) {
	if f := g.log(); g.base != nil {
		m.learn(g, f)
	}
	switch dice := m.rng.IntN(20); {
	case dice == 0:
		g.ahead = []int64{0, 0, 60_000, -60_000, 365 * int64(day), -365 * int64(day)}[m.rng.IntN(6)]
		g.boot()
	case dice == 1 || dice < 6 && g.ahead != 0:
		g.ahead = 0
		g.boot()
	case dice < 6:
		if g.work() != nil {
			g.builder = nil
		} else if dice == 5 {
			_, _ = g.builder.Checkpoint(m.Context(), g.clock()) // the next base does without one that fails
			g.builder = nil
		}
	case dice < 15:
		m.changesLeft = m.rng.IntN(20)
		f, err := g.tryBase()
		if m.changesLeft = -1; err != nil {
			return
		}
		m.learn(g, f)
		if key := [2]uint64{uint64(g.h.own.Branch), uint64(f.time / day)}; m.daily[key].time == 0 && m.now < m.theft {
			m.daily[key] = f
		}
	}
}

func (m *model) learn(g *guest, f fact) { m.facts, m.latest[g] = append(m.facts, f), f }

// forge adds objects that resemble real ones, as somebody can who has the key.
func (m *model) forge() {
	ctx, h := m.Context(), m.gullible()
	m.now++
	m.theft = min(m.theft, m.now)
	bases, err := m.honest().Bases(ctx)
	m.must(err)
	for range 4 {
		real, err := h.Base(ctx, bases[m.rng.IntN(len(bases))])
		m.must(err)
		n := BaseName{Run: real.Run + Run(m.rng.IntN(2)), Last: real.Last + 1, Parent: real.Parent * history.Millis(m.rng.IntN(2)),
			Time: []history.Millis{real.Time, real.Time + 1, real.Parent, real.Time / day * day, m.now - keep, m.now, m.now + 365*day}[m.rng.IntN(7)]}
		switch m.rng.IntN(12) {
		case 0:
			m.must(h.bucket.Put(ctx, h.dir+basesDir+n.name(), []byte("not sealed")))
		case 1, 2:
			m.must(h.putJSON(ctx, runsDir+fmt.Sprintf(runForm, n.Run, m.rng.IntN(4)), Author{}))
		case 3:
			m.must(h.bucket.Put(ctx, h.dir+Segment{From: n.Time, Until: n.Time, Run: n.Run, Last: 1 << 40}.object(), nil))
		case 4, 5, 6: // a tree that has a real one a level too low
			p, node := packer{History: h, began: n.Time}, (&children{real.Images["disk0"].Root}).encode()
			root, err := p.add(ctx, node, sum{})
			m.must(cmp.Or(err, p.flush(ctx), h.putJSON(ctx, basesDir+n.name(), Base{Images: map[string]Image{"disk0": {1, history.BlockSize, root}}})))
		default:
			m.must(h.putJSON(ctx, basesDir+n.name(), Base{}))
		}
	}
}

func (m *model) pruneSomehow() {
	clock := m.now
	switch m.rng.IntN(6) {
	case 0:
		clock += []history.Millis{60_000, hour, 365 * day}[m.rng.IntN(3)]
	case 1:
		m.changesLeft = m.rng.IntN(20)
	}
	done, err := m.gullible().Prune(m.Context(), usual, TimeOf(clock))
	if m.changesLeft = -1; !errors.Is(err, errCrash) && !errors.As(err, new(ClockError)) && (m.now < m.theft || !IsDamage(err)) {
		m.must(err)
	}
	m.pruned = Pruned{Bases: m.pruned.Bases + done.Bases, Segments: m.pruned.Segments + done.Segments, Packs: m.pruned.Packs + done.Packs}
}

func (m *model) check() {
	m.facts = slices.DeleteFunc(m.facts, func(f fact) bool { return f.uploaded <= m.now-keep })
	maps.DeleteFunc(m.daily, func(_ [2]uint64, f fact) bool { return f.time <= m.now-daily })
	promised := map[string][]fact{"daily": slices.Collect(maps.Values(m.daily))}
	if m.now < m.theft+keep {
		promised["recent"], promised["latest"] = m.facts, slices.Collect(maps.Values(m.latest))
	}
	for kind, facts := range promised {
		for _, f := range facts {
			if err := m.restore(f); err != nil {
				m.Fatalf("at %d, the %s moment %+v is lost: %v", m.now, kind, f, err)
			}
		}
	}
}

// hours has a guest take a base in each of some hours.
func (g *guest) hours(n int) (facts []fact) {
	for range n {
		g.now += hour
		facts = append(facts, g.takeBase(), g.log())
	}
	return facts
}

// A dry run counts what a real one then deletes, and neither it nor a wrong clock deletes anything.
func TestPruningThatDeletesNothing(t *testing.T) {
	w := newWorld(t, 0)
	w.newGuest(1).hours(20)
	all := len(w.objects)
	planned, err := w.prune(Pruning{Retention: usual.Retention, DryRun: true})
	w.must(err)
	if _, err := w.honest().Prune(t.Context(), usual, TimeOf(w.now+365*day)); !errors.As(err, new(ClockError)) || len(w.objects) != all {
		t.Fatalf("%d of %d objects are left: %v", len(w.objects), all, err)
	}
	if done, err := w.prune(usual); err != nil || done != planned || done.Bases != 6 || all-len(w.objects) != done.Bases+done.Segments+done.Packs {
		t.Errorf("%+v was planned, and %+v was done: %v", planned, done, err)
	}
}

// The base before a damaged one stands in for it, and the rest is pruned.
func TestPruningAroundDamage(t *testing.T) {
	w := newWorld(t, 0)
	facts := w.newGuest(1).hours(20)
	anchor := w.names(basesDir)[7]
	w.objects[anchor] = object{uploaded: w.objects[anchor].uploaded}
	if done, err := w.prune(usual); !IsDamage(err) || done.Bases != 5 {
		t.Errorf("%+v, %v", done, err)
	}
	facts[15].disk = facts[12].disk
	for _, f := range facts[15:] {
		w.must(w.restore(f))
	}
}

// A cluster does not apply its short retention to another VM's branch. Only an operator deletes a whole branch.
func TestRetentionOfBranches(t *testing.T) {
	w := newWorld(t, 0)
	theirs := w.newGuest(1).hours(5)
	g := w.newGuest(2)
	ours := g.hours(5)
	what := Pruning{Retention: Retention{Keep: time.Minute}, Of: func(*Base) Retention { return usual.Retention }}
	_, err := g.h.Prune(t.Context(), what, TimeOf(w.now))
	if w.must(cmp.Or(err, w.restore(theirs[1]))); w.restore(ours[1]) == nil {
		t.Error("the cluster's own branch was not pruned")
	}
	_, err = w.prune(Pruning{Drop: Branch(1).Text()})
	if w.must(cmp.Or(err, w.restore(lastOf(ours)))); len(w.names(basesDir)) != 1 {
		t.Errorf("these are left: %v", w.names(basesDir))
	}
	if _, err = w.prune(Pruning{Drop: Branch(1).Text()}); !errors.Is(err, ErrNoBranch) {
		t.Errorf("a branch was dropped twice: %v", err)
	}
}

// A pruner outside the cluster keeps the periods of each VM, also on the branch of release 0.5.0. Shorter periods in a recent base,
// which may be forged, do not count yet.
func TestPruningKeepsPeriodsOfVM(t *testing.T) {
	for _, branch := range []Branch{0, 1} {
		w := newWorld(t, 0)
		g := w.newGuest(branch)
		facts := g.hours(5)
		forgedFrom := w.now + 1
		g.hours(1)
		what := Pruning{Retention: Retention{Keep: 90 * time.Minute}, Of: func(b *Base) Retention {
			if b.Time >= forgedFrom {
				return Retention{Keep: time.Second}
			}
			return Retention{Keep: 90 * 24 * time.Hour}
		}}
		done, err := w.prune(what)
		if w.must(cmp.Or(err, w.restore(facts[0]))); done.Bases > 0 || done.Retention.Keep != 90*24*time.Hour {
			t.Errorf("branch %d: %+v", branch, done)
		}
		what.Of = nil
		if done, err = w.prune(what); err != nil || done.Bases == 0 {
			t.Errorf("branch %d, without the VM's periods: %+v, %v", branch, done, err)
		}
	}
}

// Periods that a VM gets while it is off count like those of a base, until a newer base is settled.
func TestPeriodsOfVMThatIsOff(t *testing.T) {
	w := newWorld(t, 0)
	g := w.newGuest(1)
	facts := g.hours(5)
	w.now++
	w.must(g.h.NotePeriods(t.Context(), w.now, Retention{Keep: 24 * time.Hour}))
	w.now += 3_600_000
	what := Pruning{Retention: Retention{Keep: time.Minute}, Of: func(*Base) Retention { return Retention{} }}
	for range 2 {
		_, err := w.prune(what)
		w.must(cmp.Or(err, w.restore(facts[0])))
	}
	g.hours(3)
	_, err := w.prune(what)
	if w.must(err); w.restore(facts[0]) == nil || len(w.names(runsDir+"periods")) > 0 {
		t.Errorf("the old periods still count, and these notes are left: %v", w.names(runsDir))
	}
}

// A base that can't be examined ends a listing, instead of being left out.
func TestUnreadableEntry(t *testing.T) {
	r := newRig(t)
	r.must(r.write(start, 1))
	path := filepath.Join(r.dir, r.objects()[0])
	r.must(cmp.Or(os.Remove(path), os.Symlink(path, path)))
	if _, err := r.Prune(t.Context(), usual, TimeOf(start)); !errors.Is(err, syscall.ELOOP) {
		t.Errorf("pruning went on: %v", err)
	}
}

// A base that takes longer than the retention keeps its packs, as long as its run uploads a log.
func TestPruningSparesUnfinishedBase(t *testing.T) {
	w := newWorld(t, 0)
	g := w.newGuest(1)
	g.takeBase()
	g.now += hour
	w.must(g.work())
	g.now += day
	g.log()
	_, err := w.prune(usual)
	w.must(err)
	w.must(w.restore(g.takeBase()))
}
