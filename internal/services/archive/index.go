// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"slices"

	"tandem/internal/core/history"
)

// reviewEvery is how often an Index looks for pruned bases and new packs.
const reviewEvery = hour

// Index remembers the listings of a history, so that another look costs only a few requests. It starts over if the history is
// short, once a day, and after pruning. The zero value is empty.
type Index struct {
	tree  *tree
	spans map[Run][]Segment // the log, in which all segments that continue each other are joined

	log, packs        Usage
	newest            history.Millis // the beginning of the newest segment that was counted
	scanned, reviewed history.Millis

	authors map[string]Author // by the name of their note
	rewinds map[string]Rewind
}

func (x *Index) update(ctx context.Context, h *History, now history.Millis) error {
	if x.usage().Objects < pageSize || now < x.scanned || now > x.scanned+day {
		return x.scan(ctx, h, now)
	}
	known, review := x.tree.bases, now > x.reviewed+reviewEvery
	since := before(min(lastOf(known).Time, x.newest), slack)
	if review {
		since = 0
	}
	t, err := h.readTreeSince(ctx, since)
	if err != nil {
		return err
	}
	t.bases = append(slices.DeleteFunc(slices.Clone(known), func(b BaseName) bool { return b.Time >= since }), t.bases...)
	listed := groupBy(t.bases, func(b BaseName) BaseName { return b })
	if x.tree = t; slices.ContainsFunc(known, func(b BaseName) bool { return listed[b] == nil }) {
		return x.scan(ctx, h, now)
	}
	if review {
		err = x.countPacks(ctx, h, now)
	}
	return cmp.Or(err, x.addLog(ctx, h, before(x.newest, slack), now+slack), x.retryGap(ctx, h))
}

func (x *Index) scan(ctx context.Context, h *History, now history.Millis) (err error) {
	if x.authors == nil || now > x.scanned+day {
		x.authors, x.rewinds = map[string]Author{}, map[string]Rewind{}
	}
	*x = Index{spans: map[Run][]Segment{}, authors: x.authors, rewinds: x.rewinds}
	if x.tree, err = h.readTree(ctx); err != nil {
		return err
	}
	log, err := h.wholeLog(ctx)
	for _, s := range log {
		x.log.add(s.stored)
	}
	x.join(log)
	if err = cmp.Or(err, x.countPacks(ctx, h, now)); err == nil {
		x.scanned = now
	}
	return err
}

// wholeLog lists all segments, and those after the first page in parallel.
func (h *History) wholeLog(ctx context.Context) (log []Segment, err error) {
	err = h.walkLog(ctx, 0, func(s Segment) bool { log = append(log, s); return len(log) < pageSize })
	if err != nil || len(log) < pageSize {
		return log, err
	}
	from := lastOf(log).From
	rest, err := h.Segments(ctx, from+slack, Forever)
	return append(slices.DeleteFunc(log, func(s Segment) bool { return s.From == from }), rest...), err
}

func (x *Index) countPacks(ctx context.Context, h *History, now history.Millis) error {
	var packs Usage
	err := h.bucket.List(ctx, h.dir+packsDir, "", func(o Object) bool { packs.add(o.stored()); return true })
	if err == nil {
		x.packs, x.reviewed = packs, now
	}
	return err
}

func (x *Index) addLog(ctx context.Context, h *History, from, end history.Millis) error {
	log, err := h.listSegments(ctx, from, end)
	for _, s := range log {
		if s.credible(s.From) > x.newest {
			x.log.add(s.stored)
		}
	}
	x.join(log)
	return err
}

// retryGap looks at the newest gap of a run again, because a host that returns may fill it.
func (x *Index) retryGap(ctx context.Context, h *History) error {
	var from, end history.Millis
	for _, spans := range x.spans {
		if n := len(spans); n > 1 && spans[n-1].From > end {
			from, end = spans[n-2].Until, spans[n-1].From
		}
	}
	if end == 0 {
		return nil
	}
	return x.addLog(ctx, h, before(from, slack), end+1)
}

func (x *Index) join(log []Segment) {
	for run, list := range groupBy(log, func(s Segment) Run { return s.Run }) {
		for _, s := range list {
			x.newest = max(x.newest, s.credible(s.From))
		}
		list = append(list, x.spans[run]...)
		slices.SortFunc(list, byEntries)
		var spans []Segment
		for _, s := range list {
			if last := len(spans) - 1; last < 0 || s.After > spans[last].Last {
				spans = append(spans, s)
			} else if s.Last >= spans[last].Last {
				spans[last].Last, spans[last].Until = s.Last, max(spans[last].Until, s.Until)
			}
		}
		x.spans[run] = spans
	}
}

func (x *Index) usage() Usage {
	u := Usage{x.log.Objects + x.packs.Objects, x.log.Bytes + x.packs.Bytes}
	if x.tree != nil {
		for _, b := range x.tree.bases {
			u.add(b.stored)
		}
	}
	return u
}
