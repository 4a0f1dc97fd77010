// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"slices"

	"tandem/internal/core/history"
)

// A thorough rehearsal downloads at most this much of the objects that it has not read yet.
const (
	sampleObjects = 64
	sampleBytes   = 4 << 20
)

// Rehearsal reads back, again and again, what a restore of an author's latest moment would find. It replays nothing.
type Rehearsal struct {
	*History
	// Rival is when another VM last wrote to the history during the author's present run, or 0.
	Rival history.Millis

	signed  history.Millis    // when that run got its record
	checker *checker          // it knows the nodes that the bases share
	read    map[string]stored // the objects that were good, by name
}

// NewRehearsal returns a Rehearsal, which one goroutine can use at a time.
func (h *History) NewRehearsal() *Rehearsal { return &Rehearsal{History: h, signed: Forever} }

// Touch reads the base of a time, and the roots of its images.
func (h *History) Touch(ctx context.Context, at history.Millis) error {
	bases, err := h.basesSince(ctx, at)
	if err != nil || len(bases) == 0 || bases[0].Time != at {
		return cmp.Or(err, asDamage(h.dir+basesDir+stamp(at), ErrMissing))
	}
	return h.touch(ctx, bases[0])
}

func (h *History) touch(ctx context.Context, name BaseName) error {
	b, err := h.Base(ctx, name)
	if err == nil {
		_, err = h.loadNodes(ctx, b.roots())
	}
	return err
}

// Quick reads a base and its roots, and looks for rivals in the log after a time.
func (r *Rehearsal) Quick(ctx context.Context, base BaseName, since history.Millis) error {
	end := Now() + slack
	return cmp.Or(r.touch(ctx, base), r.walkLog(ctx, since, func(s Segment) bool {
		if !r.own.Runs[s.Run] && min(s.Until, s.uploaded) > r.signed {
			r.Rival = max(r.Rival, s.uploaded)
		}
		return s.From < end
	}))
}

// Thorough finds the latest moment as a restore does. It checks that all its objects exist, and reads some of them.
func (r *Rehearsal) Thorough(ctx context.Context) (Moment, error) {
	t, err := r.readTree(ctx)
	if err == nil {
		err = r.sign(ctx, t)
	}
	if err != nil {
		return Moment{}, err
	}
	r.signed = t.runs[r.own.Run].uploaded
	for run, n := range t.runs {
		if !r.own.Runs[run] && n.uploaded > r.signed {
			r.Rival = max(r.Rival, n.uploaded)
		}
	}
	m, err := r.findLatest(ctx, t)
	if err != nil {
		return m, err
	}
	if r.checker != nil { // it also has the packs of earlier bases, which may be gone
		if err = cmp.Or(r.checker.listPacks(ctx), r.checkObjects(ctx, m)); !IsDamage(err) {
			return m, err
		}
	}
	if r.checker, err = r.newChecker(ctx); err == nil {
		err = r.checkObjects(ctx, m)
	}
	return m, err
}

// sample is an object that a moment needs.
type sample struct {
	name string
	stored
	time history.Millis // in its name
	blob Ref            // that stands for a pack
}

func (r *Rehearsal) checkObjects(ctx context.Context, m Moment) error {
	if err := r.checker.check(ctx, m.Base); err != nil {
		return err
	}
	var all []sample
	for id, blob := range r.checker.used {
		if err := r.checker.lacks(blob); err != nil {
			return err
		}
		all = append(all, sample{id.name(), r.checker.packs[id], id.time(), blob})
	}
	for _, s := range m.Log {
		all = append(all, sample{s.object(), s.stored, s.Until, Ref{}})
	}
	return r.readSamples(ctx, all)
}

// readSamples reads objects that are new or have changed. It begins with those that were uploaded longest after their time, as
// overwritten ones are.
func (r *Rehearsal) readSamples(ctx context.Context, all []sample) (err error) {
	read, spent := map[string]stored{}, Usage{}
	for _, s := range slices.Backward(sortedBy(all, func(s sample) history.Millis { return before(s.uploaded+slack, s.time) })) {
		switch {
		case r.read[s.name] == s.stored:
		case spent.Objects >= sampleObjects || spent.Bytes >= sampleBytes:
			continue
		case s.blob.isHole():
			spent.add(s.stored)
			_, err = r.get(ctx, s.name)
		default:
			spent.add(stored{size: int64(s.blob.length)})
			err = r.fetch(ctx, []Ref{s.blob}, func(int, []byte) error { return nil })
		}
		if err != nil {
			return err
		}
		read[s.name] = s.stored
	}
	r.read = read
	return nil
}
