// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"tandem/internal/core/history"
)

// A VM that continues another branch under the same name takes the work over. It says so before it can start, and the note counts
// once it has signed a run. So a restore that is never started replaces nobody. Only the storage's clock orders takeovers, because
// those of two sites may differ.

// Takeover is the start of a VM that has replaced the others with its name.
type Takeover struct {
	Author
	Noted history.Millis // when the note was uploaded
	Began history.Millis // when the first run after that was signed
}

// NoteTakeover records that the author's VM takes over at a time, and returns the Noted of that. It can be repeated.
func (h *History) NoteTakeover(ctx context.Context, at history.Millis) (history.Millis, error) {
	name := runsDir + fmt.Sprintf(takeoverForm, at, h.own.Branch)
	if err := h.putJSON(ctx, name, struct{}{}); err != nil {
		return 0, err
	}
	t, err := h.readNotes(ctx)
	if err != nil {
		return 0, err
	}
	for _, n := range t.takeovers {
		if n.name == name {
			return n.uploaded, nil
		}
	}
	return 0, asDamage(h.dir+name, ErrMissing)
}

// Successor returns the newest takeover that was noted after a time, or nil if there is none, or if that is the author's own.
func (h *History) Successor(ctx context.Context, since history.Millis) (*Takeover, error) {
	t, err := h.readNotes(ctx)
	if err != nil {
		return nil, err
	}
	for _, n := range slices.Backward(sortedBy(t.takeovers, func(n note) history.Millis { return n.uploaded })) {
		run := t.firstRunSince(n)
		if run.name == "" || n.uploaded <= since {
			continue
		}
		found := Takeover{Noted: n.uploaded, Began: run.uploaded}
		switch err := cmp.Or(h.getJSON(ctx, n.name, new(struct{})), h.getJSON(ctx, run.name, &found.Author)); {
		case IsDamage(err): // It takes the key to replace a VM.
		case err != nil || n.branch == h.own.Branch:
			return nil, err
		default:
			found.Branch = n.branch
			return &found, nil
		}
	}
	return nil, nil
}

// firstRunSince returns the record of the first run that a note's branch has begun after it, or the zero value.
func (t *tree) firstRunSince(n note) (first note) {
	for _, run := range t.runs {
		if run.branch == n.branch && run.uploaded >= n.uploaded && (first.name == "" || run.uploaded < first.uploaded) {
			first = run
		}
	}
	return first
}

// newsTime is for how long a takeover can be news to a VM that reaches its archive.
const newsTime history.Millis = 600_000

// LivedBeside reports whether the author's VM was not lost at a takeover: it has uploaded log within a span before that, or it has
// long been uploading since. The log around an old takeover may have been pruned.
func (h *History) LivedBeside(ctx context.Context, next *Takeover, span history.Millis) (found bool, _ error) {
	t, err := h.readTree(ctx)
	now, other := h.bucket.Now(ctx)
	if err = cmp.Or(err, other); err != nil {
		return false, err
	}
	since := func(b BaseName) bool { return b.uploaded > next.Began && b.uploaded+newsTime < MillisOf(now) }
	if slices.ContainsFunc(t.byBranch()[h.own.Branch], since) {
		return true, nil
	}
	err = h.walkLog(ctx, before(next.Began, span+slack), func(s Segment) bool {
		found = t.branchOf(s.Run) == h.own.Branch && s.uploaded <= next.Began && s.uploaded+span >= next.Began
		return !found && s.From < next.Began+slack
	})
	return found, err
}

// EndOf returns when a branch ends, or 0 if it has no base.
func (h *History) EndOf(ctx context.Context, branch Branch) (history.Millis, error) {
	t, err := h.readTree(ctx)
	if err != nil || t.byBranch()[branch] == nil {
		return 0, err
	}
	end, err := h.headOf(ctx, t, t.byBranch()[branch])
	return end.ended, err
}

// lastTakeover returns when a branch has last taken the work over, or 0.
func (t *tree) lastTakeover(branch Branch) (last history.Millis) {
	for _, n := range t.takeovers {
		if n.branch == branch && t.firstRunSince(n).name != "" {
			last = max(last, n.uploaded)
		}
	}
	return last
}

// AuthorOf returns who has written a run, and when that was recorded. Both are zero without a readable record.
func (h *History) AuthorOf(ctx context.Context, run Run) (Author, history.Millis, error) {
	t, err := h.readNotes(ctx)
	if err != nil {
		return Author{}, 0, err
	}
	author, err := readNote(ctx, h, map[string]Author{}, t.runs[run])
	return author, t.runs[run].uploaded, err
}
