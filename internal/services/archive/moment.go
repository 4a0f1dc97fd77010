// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"slices"

	"tandem/internal/core/history"
	"tandem/internal/machine/event"
)

// Moment is what it takes to restore a VM at a time.
type Moment struct {
	Time   history.Millis
	Branch Branch
	Base   *Base
	Log    []Segment // it may have later entries too
	Last   event.Seq // if it is not 0, the moment ends with this entry, which was made at about Time

	Cut     bool           // it is the latest moment only because the log has a gap there
	Later   history.Millis // if it was asked for as the latest: a later time of which another run has log
	Foreign bool           // it is on another branch than the author's, which had begun by then
}

// GapError is a time for which the archive has nothing. It has the nearest moments that it does have, or 0.
type GapError struct{ Before, After history.Millis }

func (*GapError) Error() string { return "the archive does not have this moment" }

// ChoiceError is a moment that several VMs have. It lists the choices for History.On.
type ChoiceError struct{ Choices []string }

func (*ChoiceError) Error() string { return "several branches of the history have this moment" }

// Find returns the moment at a time, or the latest one if that is Forever. The log is taken up to until, which may be later.
func (h *History) Find(ctx context.Context, at, until history.Millis) (Moment, error) {
	t, err := h.readTree(ctx)
	if err != nil {
		return Moment{}, err
	}
	t.bases = slices.DeleteFunc(t.bases, func(b BaseName) bool { return !h.chosen(t, b.Run) })
	if at == Forever {
		return h.findLatest(ctx, t)
	}
	near, err := h.Segments(ctx, at, at)
	if err != nil {
		return Moment{}, err
	}
	m, err := h.findAt(ctx, t, groupBy(near, func(s Segment) Run { return s.Run }), at, until)
	m.Foreign = m.Branch != h.own.Branch && slices.ContainsFunc(t.bases, func(b BaseName) bool { return h.own.Runs[b.Run] && b.Time <= at })
	return m, err
}

// FindEntry returns the moment that ends with an entry, which was made at a time. The history must be On that entry's run.
func (h *History) FindEntry(ctx context.Context, at history.Millis, last event.Seq) (Moment, error) {
	m, err := h.Find(ctx, at, at)
	for err == nil && m.Base.Last > last {
		m, err = h.Find(ctx, m.Base.Time-1, at)
	}
	m.Time, m.Last = at, last
	return m, err
}

func (h *History) chosen(t *tree, r Run) bool {
	if h.others && t.branchOf(r) == h.own.Branch {
		return false
	}
	return h.choice == "" || h.choice == r.Text() || h.choice == t.branchOf(r).Text()
}

// findAt tries the newest base before a time, and that of each run which has log near the time.
func (h *History) findAt(ctx context.Context, t *tree, near map[Run][]Segment, at, until history.Millis) (Moment, error) {
	var gap GapError
	var found []Moment
	var damage error // of a later base, for which an earlier one and its log may stand in
	decided := map[Run]bool{}
	for _, name := range slices.Backward(t.bases) {
		if name.Time > at {
			gap.After = name.Time
		}
		if name.Time > at || decided[name.Run] || len(decided) > 0 && near[name.Run] == nil && name.Time < at {
			continue
		}
		log, err := h.Segments(ctx, name.Time, until)
		if err != nil {
			return Moment{}, err
		}
		chain := ChainOf(name, log)
		if chain.Until < until {
			gap.Before, decided[name.Run] = max(gap.Before, chain.Until), true
			continue
		}
		switch m, err := h.momentOf(ctx, t, name, chain, at); {
		case err == nil:
			found, decided[name.Run] = append(found, m), true
		case IsDamage(err):
			damage = cmp.Or(damage, err)
		default:
			return m, err
		}
	}
	switch {
	case len(found) > 1:
		return Moment{}, choiceAmong(found)
	case len(found) == 1:
		return found[0], nil
	case damage != nil:
		return Moment{}, &LossError{damage, gap.Before}
	}
	return Moment{}, &gap
}

func (h *History) momentOf(ctx context.Context, t *tree, name BaseName, chain Chain, at history.Millis) (Moment, error) {
	base, err := h.Base(ctx, name)
	return Moment{Time: at, Branch: t.branchOf(name.Run), Base: base, Log: chain.Segments, Cut: chain.Gap && at == chain.Until}, err
}

// choiceAmong names moments by their branches, or by their runs where those are on one branch.
func choiceAmong(found []Moment) error {
	var e ChoiceError
	for branch, list := range groupBy(found, func(m Moment) Branch { return m.Branch }) {
		for _, m := range list {
			if len(list) == 1 {
				e.Choices = append(e.Choices, branch.Text())
			} else {
				e.Choices = append(e.Choices, m.Base.Run.Text())
			}
		}
	}
	slices.Sort(e.Choices)
	return &e
}

// head is the end of a branch.
type head struct {
	bases []BaseName // in the order of their credible times
	chain Chain      // of the last one

	began, ended, later history.Millis // credible times; for later, see Moment
}

// findLatest returns the end of the author's branch, or of the one that ends last. If two VMs have lived side by side, no rule
// can tell which of them matters.
func (h *History) findLatest(ctx context.Context, t *tree) (Moment, error) {
	var heads []head
	branches := t.byBranch()
	for branch, bases := range branches {
		if h.own.Branch != 0 && branches[h.own.Branch] != nil && branch != h.own.Branch {
			continue
		}
		end, err := h.headOf(ctx, t, bases)
		if err != nil {
			return Moment{}, err
		}
		end.began = max(end.began, min(t.lastTakeover(branch), end.ended)) // it has not lived beside those that it has replaced
		heads = append(heads, end)
	}
	if len(heads) == 0 {
		return Moment{}, &GapError{}
	}
	last := slices.MaxFunc(heads, func(x, y head) int { return cmp.Compare(x.ended, y.ended) })
	var beside []Moment
	for _, end := range heads {
		if end.ended >= last.began {
			beside = append(beside, Moment{Branch: t.branchOf(end.bases[0].Run)})
		}
	}
	if len(beside) > 1 {
		return Moment{}, choiceAmong(beside)
	}
	m, err := h.momentOf(ctx, t, lastOf(last.bases), last.chain, last.chain.Until)
	if IsDamage(err) {
		m, err = h.findAt(ctx, &tree{own: t.own, runs: t.runs, bases: last.bases}, nil, m.Time, m.Time)
	}
	if last.later > last.ended {
		m.Later = last.later
	}
	return m, err
}

// maxStrangers is after how many segments of other runs the search for more of a run ends.
const maxStrangers = 3 * pageSize

func (h *History) headOf(ctx context.Context, t *tree, bases []BaseName) (head, error) {
	credible := func(b BaseName) history.Millis { return b.credible(b.Time) }
	bases = sortedBy(bases, credible)
	newest, strangers := lastOf(bases), 0
	end := head{bases: bases, began: credible(bases[0]), ended: credible(newest)}
	var log []Segment
	err := h.walkLog(ctx, before(credible(newest), slack), func(s Segment) bool {
		if strangers++; s.Run == newest.Run {
			log, strangers, end.ended = append(log, s), 0, max(end.ended, s.credible(s.Until))
		} else if h.chosen(t, s.Run) {
			end.later = max(end.later, s.credible(s.Until))
		}
		return strangers < maxStrangers || s.From < end.ended+slack
	})
	end.chain = ChainOf(newest, log)
	return end, err
}

// LossError is damage that keeps a moment from being restored. Good is the latest earlier moment that it does not affect, or 0.
type LossError struct {
	error
	Good history.Millis
}

// NewLoss returns a LossError.
func NewLoss(damage error, good history.Millis) *LossError { return &LossError{damage, good} }

func (e *LossError) Unwrap() error { return e.error }

// LatestWithout returns the latest moment of a branch whose base is older than a pack, or 0.
func (h *History) LatestWithout(ctx context.Context, branch Branch, damaged *PackError) history.Millis {
	t, err := h.readTree(ctx)
	if err != nil {
		return 0
	}
	bases := t.byBranch()[branch]
	n, _ := slices.BinarySearchFunc(bases, damaged.Time, func(b BaseName, t history.Millis) int { return cmp.Compare(b.Time, t) })
	if n == 0 || n == len(bases) {
		return 0
	}
	all, _ := h.Segments(ctx, bases[n-1].Time, bases[n].Time)
	return min(ChainOf(bases[n-1], all).Until, bases[n].Time-1)
}

// LastWritten returns the end of the newest log of any branch that begins after a time, or 0.
func (h *History) LastWritten(ctx context.Context, since history.Millis) (last history.Millis, err error) {
	err = h.walkLog(ctx, since, func(s Segment) bool { last = max(last, s.credible(s.Until)); return true })
	return last, err
}
