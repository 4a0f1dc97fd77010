// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sort"

	"tandem/internal/core/history"
)

// Runs returns the bases of each run that may have moments between two times, all in order. They include the last one before
// that stretch and the first one after it. Runs that overlap there give a ChoiceError.
func (h *History) Runs(ctx context.Context, from, until history.Millis) (runs [][]BaseName, err error) {
	t, err := h.readTree(ctx)
	if err != nil {
		return nil, err
	}
	t.bases = slices.DeleteFunc(t.bases, func(b BaseName) bool { return !h.chosen(t, b.Run) })
	upTo := func(bases []BaseName, at history.Millis) int {
		return sort.Search(len(bases), func(i int) bool { return bases[i].Time > at })
	}
	newestBefore := lastOf(t.bases[:upTo(t.bases, from)])
	for _, bases := range t.byRun() {
		if bases[0].Time <= until && lastOf(bases).Time >= newestBefore.Time {
			runs = append(runs, bases[max(upTo(bases, from)-1, 0):min(upTo(bases, until)+1, len(bases))])
		}
	}
	slices.SortFunc(runs, func(a, b []BaseName) int { return cmp.Compare(a[0].Time, b[0].Time) })
	for i := 1; i < len(runs) && err == nil; i++ {
		err = h.checkSuccession(ctx, t, lastOf(runs[i-1]), runs[i][0], from)
	}
	return runs, err
}

// checkSuccession returns a ChoiceError if the run of one base went on beside that of the next, after a time.
func (h *History) checkSuccession(ctx context.Context, t *tree, last, next BaseName, from history.Millis) error {
	both := []Moment{{Branch: t.branchOf(last.Run), Base: &Base{BaseName: last}}, {Branch: t.branchOf(next.Run), Base: &Base{BaseName: next}}}
	if last.Time > next.Time {
		return choiceAmong(both)
	}
	if at := max(next.Time, from); both[0].Branch != both[1].Branch {
		if _, err := h.Find(ctx, at, at); !errors.As(err, new(*GapError)) {
			return err
		}
	}
	return nil
}

// Reach returns the latest moment up to a time that can be made from a base. Its Branch is not set.
func (h *History) Reach(ctx context.Context, name BaseName, until history.Millis) (Moment, error) {
	log, err := h.Segments(ctx, name.Time, until)
	if err != nil {
		return Moment{}, err
	}
	chain := ChainOf(name, log)
	base, err := h.Base(ctx, name)
	return Moment{Time: min(chain.Until, until), Base: base, Log: chain.Segments}, err
}
