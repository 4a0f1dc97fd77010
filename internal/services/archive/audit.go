// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"tandem/internal/core/history"
)

// Audit is what a check of all retained moments has found.
type Audit struct {
	Sound  []BaseName     // the bases that have all their objects
	Damage error          // the first that was found
	From   history.Millis // the earliest moment that it affects
}

func (a *Audit) note(damage error, from history.Millis) {
	a.Damage, a.From = cmp.Or(a.Damage, damage), cmp.Or(a.From, from)
}

// Audit checks that each base can be read and has its packs, and that no log after a time has vanished since its upload.
func (h *History) Audit(ctx context.Context, logSince history.Millis) (Audit, error) {
	a, err := h.audit(ctx, logSince)
	if err == nil && a.Damage != nil { // it may have met a pruning
		return h.audit(ctx, logSince)
	}
	return a, err
}

func (h *History) audit(ctx context.Context, logSince history.Millis) (a Audit, err error) {
	var x Index
	if err := x.scan(ctx, h, Now()); err != nil {
		return a, err
	}
	c, err := h.newChecker(ctx)
	if err != nil {
		return a, err
	}
	written, sound := map[history.Millis]int64{}, map[history.Millis]bool{0: true}
	for id, pack := range c.packs {
		written[id.time()] += pack.size
	}
	for _, name := range x.tree.bases {
		b, err := h.Base(ctx, name)
		if err == nil && b.Follows.Base > logSince && x.lacks(b) {
			a.note(errors.New("a part of the log is missing"), b.Follows.Base)
		}
		if err == nil && (!sound[b.Parent] || b.Wrote.Began == 0 || written[b.Wrote.Began] != b.Wrote.Bytes) {
			err = c.check(ctx, b)
		}
		switch {
		case err == nil:
			a.Sound, sound[name.Time] = append(a.Sound, name), true
		case IsDamage(err):
			a.note(err, name.Time)
		default:
			return a, err
		}
	}
	return a, nil
}

// lacks reports whether log is missing that led up to a base, and that no pruning explains. Pruning deletes the beginning of a
// run's log, together with all its bases but the first of each day.
func (x *Index) lacks(b *Base) bool {
	link, spans := b.Follows, x.spans[b.Run]
	if ChainOf(BaseName{Run: b.Run, Last: link.After}, spans).Last >= link.Last {
		return false
	}
	ofDay := slices.DeleteFunc(x.tree.byRun()[b.Run], func(n BaseName) bool { return n.Time > link.Base || n.Time/day != link.Base/day })
	return len(spans) > 0 && spans[0].After <= link.After || len(ofDay) > 1
}
