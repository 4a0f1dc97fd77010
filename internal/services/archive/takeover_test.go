// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"fmt"
	"testing"

	"tandem/internal/core/history"
)

// A VM is replaced once another has noted its takeover and has run, until it takes the work back.
func TestSuccessor(t *testing.T) {
	w := newWorld(t, 1)
	first := w.newGuest(1)
	successor := func(g *guest) Branch {
		next, err := g.h.Successor(w.Context(), 0)
		if w.must(err); next == nil {
			return 0
		}
		return next.Branch
	}
	takeOver := func(h *History) {
		w.now += 1000
		_, err := h.NoteTakeover(w.Context(), w.now-history.Millis(w.rng.IntN(100_000))) // the clocks differ
		w.must(err)
	}
	takeOver(w.honest().As(Author{Branch: 2}))
	if successor(first) != 0 {
		t.Error("a VM that has not run replaces one")
	}
	second := w.newGuest(2)
	if successor(first) != 2 || successor(second) != 0 {
		t.Errorf("the successors are %d and %d", successor(first), successor(second))
	}
	first.boot()
	if successor(first) != 2 || successor(second) != 0 {
		t.Error("a start of the outdated VM has changed the order")
	}
	takeOver(first.h)
	if first.boot(); successor(first) != 0 || successor(second) != 1 {
		t.Errorf("after the return, the successors are %d and %d", successor(first), successor(second))
	}
}

func (w *world) takeOver(branch Branch) {
	_, err := w.honest().As(Author{Branch: branch}).NoteTakeover(w.Context(), w.now)
	w.must(err)
}

// A VM that has gone on through a drill is known by that, however late it looks. One that was lost is not.
func TestLivedBeside(t *testing.T) {
	for name, later := range map[string]func(*guest){
		"at once":       func(*guest) {},
		"after a start": (*guest).boot,
		"after pruning": func(g *guest) { g.hours(6 * 24); _, err := g.prune(usual); g.must(err) },
		"lost":          func(g *guest) { g.now += hour; g.boot(); g.takeBase() },
	} {
		w := newWorld(t, 0)
		first := w.newGuest(1)
		first.hours(1)
		if first.log(); name == "lost" {
			w.now += hour
		}
		w.takeOver(2)
		w.newGuest(2).takeBase()
		later(first)
		next, err := first.h.Successor(t.Context(), 0)
		w.must(err)
		if beside, err := first.h.LivedBeside(t.Context(), next, 31_000); err != nil || beside == (name == "lost") {
			t.Errorf("%s: %v, %v", name, beside, err)
		}
	}
}

func TestTakeoverNeedsTheKey(t *testing.T) {
	w := newWorld(t, 0)
	first := w.newGuest(1)
	for _, name := range []string{fmt.Sprintf(takeoverForm, 1, 9), fmt.Sprintf(runForm, 9, 9)} {
		w.must(access{w, false}.Put(t.Context(), first.h.dir+runsDir+name, nil))
	}
	if next, err := first.h.Successor(t.Context(), 0); next != nil || err != nil {
		t.Errorf("%+v, %v", next, err)
	}
}

// After the work has moved to another site and back, a new cluster knows which branch has it.
func TestLatestAfterMoveBack(t *testing.T) {
	w := newWorld(t, 0)
	first := w.newGuest(1)
	first.hours(2)
	w.now += hour
	w.takeOver(2)
	w.newGuest(2).hours(2)
	w.now += hour
	w.takeOver(1)
	first.boot()
	first.hours(2)
	if m, err := w.honest().Find(t.Context(), Forever, Forever); err != nil || m.Branch != 1 {
		t.Errorf("the branch %d: %v", m.Branch, err)
	}
}
