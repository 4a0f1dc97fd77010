// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"slices"

	"tandem/internal/core/history"
)

// Timeline is what an archive has of a VM.
type Timeline struct {
	Stretches []Stretch         // in the order of their beginnings
	Authors   map[Branch]Author // empty for a branch without a readable record
	Usage
}

// Stretch is a span of time of which every moment can be restored. That of a base without a log is one moment.
type Stretch struct {
	From, Until history.Millis
	Bases       int
	Branch      Branch
	Continues   Rewind // if it is the first after one
}

// Usage is what some objects take.
type Usage struct{ Objects, Bytes int64 }

func (u *Usage) add(s stored) { u.Objects, u.Bytes = u.Objects+1, u.Bytes+s.size }

// Timeline lists the whole history.
func (h *History) Timeline(ctx context.Context) (Timeline, error) {
	return new(Index).Timeline(ctx, h, Now())
}

// Timeline brings the index up to date, and describes the history.
func (x *Index) Timeline(ctx context.Context, h *History, now history.Millis) (Timeline, error) {
	if err := x.update(ctx, h, now); err != nil {
		return Timeline{}, err
	}
	t := Timeline{Stretches: x.stretches(), Authors: map[Branch]Author{}, Usage: x.usage()}
	for branch, bases := range x.tree.byBranch() {
		var err error
		if t.Authors[branch], err = readNote(ctx, h, x.authors, x.tree.runs[lastOf(bases).Run]); err != nil {
			return t, err
		}
	}
	for _, n := range x.tree.rewinds {
		if i := slices.IndexFunc(t.Stretches, func(s Stretch) bool { return s.Branch == n.branch && s.From >= n.time }); i >= 0 {
			var err error
			if t.Stretches[i].Continues, err = readNote(ctx, h, x.rewinds, n); err != nil {
				return t, err
			}
		}
	}
	return t, nil
}

// readNote reads a note once. No restore needs it, so one that is damaged counts as empty.
func readNote[T any](ctx context.Context, h *History, known map[string]T, n note) (T, error) {
	v, has := known[n.name]
	if !has && n.name != "" {
		if err := h.getJSON(ctx, n.name, &v); err != nil && !IsDamage(err) {
			return v, err
		}
		known[n.name] = v
	}
	return v, nil
}

func (x *Index) stretches() (all []Stretch) {
	for run, bases := range x.tree.byRun() {
		var list []Stretch
		for i, b := range bases {
			until := ChainOf(b, x.spans[run]).Until
			if i+1 < len(bases) {
				until = min(until, bases[i+1].Time)
			}
			if last := len(list) - 1; last >= 0 && list[last].Until >= b.Time {
				list[last].Until, list[last].Bases = until, list[last].Bases+1
			} else {
				list = append(list, Stretch{From: b.Time, Until: until, Bases: 1, Branch: x.tree.branchOf(run)})
			}
		}
		all = append(all, list...)
	}
	slices.SortFunc(all, func(a, b Stretch) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.Branch, b.Branch)) })
	return all
}
