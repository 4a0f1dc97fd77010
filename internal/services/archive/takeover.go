// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"fmt"

	"tandem/internal/core/history"
)

// A VM that continues another branch under the same name takes the work over. It says so before it can start, and the note counts
// once it has signed a run. So a restore that is never started replaces nobody. Only the storage's clock orders takeovers, because
// those of two sites may differ.

// Takeover is the start of a VM that has replaced the others with its name.
type Takeover struct {
	Author                // empty but for Branch if its record is damaged
	Noted  history.Millis // when the note was uploaded
	Began  history.Millis // when the first run after that was signed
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
	var newest, run note
	for _, n := range t.takeovers {
		if first := t.firstRunSince(n); first.name != "" && n.uploaded > max(since, newest.uploaded) {
			newest, run = n, first
		}
	}
	if newest.name == "" || newest.branch == h.own.Branch {
		return nil, nil
	}
	author, err := readNote(ctx, h, map[string]Author{}, run)
	author.Branch = newest.branch
	return &Takeover{author, newest.uploaded, run.uploaded}, err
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

// UploadedBefore reports whether the author's present run has uploaded log within a span before a time of the storage's clock.
func (h *History) UploadedBefore(ctx context.Context, at, span history.Millis) (found bool, err error) {
	err = h.walkLog(ctx, before(at, span+slack), func(s Segment) bool {
		found = s.Run == h.own.Run && s.uploaded <= at && s.uploaded+span >= at
		return !found && s.From < at+slack
	})
	return found, err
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
