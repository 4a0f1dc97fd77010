// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"tandem/internal/core/history"
	"tandem/internal/machine/event"
)

// world is a storage in memory, with its own clock.
type world struct {
	*testing.T
	rng *rand.Rand
	now history.Millis

	mu          sync.Mutex
	objects     map[string]object
	changesLeft int // before a crash; negative for none
}

type object struct {
	data     []byte
	uploaded history.Millis
	forged   bool
}

func newWorld(t *testing.T, seed uint64) *world {
	return &world{T: t, rng: rand.New(rand.NewPCG(seed, 0)), now: start, objects: map[string]object{}, changesLeft: -1}
}

func (w *world) must(err error) {
	if w.Helper(); err != nil {
		w.Fatal(err)
	}
}

// access is a Bucket in a world. A gullible one sees forged objects, and all that it writes counts as forged.
type access struct {
	*world
	gullible bool
}

func (w *world) honest() *History   { return New(access{w, false}, Key{}).Of("db") }
func (w *world) gullible() *History { return New(access{w, true}, Key{}).Of("db") }

func (a access) change(do func()) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.changesLeft == 0 {
		return errCrash
	}
	a.changesLeft--
	do()
	return nil
}

func (a access) Put(_ context.Context, name string, data []byte) error {
	return a.change(func() {
		if old, exists := a.objects[name]; !exists || old.forged {
			a.objects[name] = object{data, a.now, a.gullible}
		}
	})
}

func (a access) Delete(_ context.Context, name string) error {
	return a.change(func() { delete(a.objects, name) })
}

func (a access) Get(_ context.Context, name string, offset, length int64) ([]byte, error) {
	switch o, exists := a.objects[name]; {
	case !exists:
		return nil, ErrMissing
	case offset+length > int64(len(o.data)):
		return nil, ErrSize
	default:
		return o.data[offset:][:cmp.Or(length, int64(len(o.data)))], nil
	}
}

func (a access) List(_ context.Context, dir, after string, each func(Object) bool) error {
	var list []Object
	for name, o := range a.objects {
		if name, in := strings.CutPrefix(name, dir); in && name > after && (a.gullible || !o.forged) {
			list = append(list, Object{name, int64(len(o.data)), TimeOf(o.uploaded)})
		}
	}
	slices.SortFunc(list, func(x, y Object) int { return strings.Compare(x.Name, y.Name) })
	slices.Values(list)(each)
	return nil
}

func (a access) Directories(context.Context) ([]string, error) { return nil, errors.ErrUnsupported }
func (a access) Now(context.Context) (time.Time, error)        { return TimeOf(a.now), nil }

// guest is a VM with a disk of a few blocks, and the writer of its branch.
type guest struct {
	*world
	h     *History
	ahead int64 // its clock, in milliseconds
	last  event.Seq
	disk  [4]string

	builder *Builder // of the base that is under way
	base    *Base    // the newest of its run
	saved   [4]string
}

// fact is a moment that a guest has put into the archive.
type fact struct {
	time, uploaded history.Millis
	run            Run
	last           event.Seq
	disk           [4]string // of its base
}

func (w *world) newGuest(branch Branch) *guest {
	g := &guest{world: w, h: w.honest().As(Author{Branch: branch, Cluster: branch.Text(), Runs: map[Run]bool{}})}
	g.boot()
	return g
}

func (g *guest) clock() history.Millis { return g.now + history.Millis(g.ahead) }

// boot begins a run. On branch 0 it gets no record, as with release 0.5.0.
func (g *guest) boot() {
	g.h.own.Run, g.last, g.builder, g.base = Run(g.rng.Uint64()), 0, nil, nil
	g.h.own.Runs[g.h.own.Run] = g.h.own.Branch != 0
	g.must(g.h.Sign(g.Context()))
	g.log()
}

// log uploads the next second.
func (g *guest) log() fact {
	g.now, g.last = g.now+1000, g.last+1
	s := Segment{From: g.clock(), Until: g.clock(), Run: g.h.own.Run, After: g.last - 1, Last: g.last}
	g.must(g.h.PutSegment(g.Context(), s, g.h.SealSegment(s, nil)))
	return fact{s.Until, g.now, s.Run, g.last, g.saved}
}

// work changes a block, and uploads it for a base that it leaves incomplete.
func (g *guest) work() error {
	if g.builder == nil {
		parent, err := g.h.Newest(g.Context())
		g.must(err)
		g.builder = g.h.NewBuilder(parent, g.clock())
	}
	g.disk[g.rng.IntN(1+g.rng.IntN(len(g.disk)))] = fmt.Sprint(g.rng.Uint64())
	var changes []Change
	for i, text := range g.disk {
		changes = append(changes, Change{First: uint64(i), End: uint64(i + 1), Data: []byte(text)})
	}
	return cmp.Or(g.builder.Apply(g.Context(), "disk0", changes), g.builder.flush(g.Context()))
}

func (g *guest) tryBase() (fact, error) {
	defer func() { g.builder = nil }()
	g.now++
	if err := cmp.Or(g.work(), g.builder.Resize(g.Context(), "disk0", 4*history.BlockSize)); err != nil {
		return fact{}, err
	}
	at := Base{BaseName: BaseName{Time: g.clock(), Run: g.h.own.Run, Last: g.last}}
	if g.base != nil {
		at.Follows = Link{g.base.Time, g.base.Last, g.last}
	}
	base, err := g.builder.Commit(g.Context(), at)
	if err == nil {
		g.base, g.saved = base, g.disk
	}
	return fact{at.Time, g.now, at.Run, g.last, g.disk}, err
}

func (g *guest) takeBase() fact {
	f, err := g.tryBase()
	g.must(err)
	return f
}

// restore fails unless a fact can be read back.
func (w *world) restore(f fact) error {
	h := w.honest().On(f.run.Text())
	m, err := h.Find(w.Context(), f.time, f.time)
	if err != nil {
		return err
	}
	var disk [4]string
	err = h.NewReader().Read(w.Context(), m.Base.Images["disk0"], 0, 4, func(n uint64, data []byte) error { disk[n] = string(data); return nil })
	if last := ChainOf(m.Base.BaseName, m.Log).Last; err == nil && (disk != f.disk || last < f.last) {
		return fmt.Errorf("it has %q and the entries up to %d", disk, last)
	}
	return err
}

func (w *world) prune(what Pruning) (Pruned, error) {
	return w.gullible().Prune(w.Context(), what, TimeOf(w.now))
}

// names returns the objects of a directory in order.
func (w *world) names(dir string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(w.objects)), func(name string) bool { return !strings.Contains(name, "/"+dir) })
}
