// SPDX-License-Identifier: Apache-2.0

package ship

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"tandem/internal/base/async"
	"tandem/internal/core/history"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
)

// A new base is due when a replay since the last one has reached one of these limits.
const (
	maxBusy     = 90 * time.Second // that the guest has executed
	maxSegments = 2000
	maxLog      = 512 << 20 // bytes, and as many more as the guest has memory
)

// bases is what a Writer keeps from one base to the next.
type bases struct {
	loaded   bool
	parent   *archive.Base // the newest, which may be partial
	whole    bool          // the log does not say how the disks differ from the parent
	names    history.Names // of the parent, or of the complete base on which this Writer has built a partial one
	pages    pageHashes    // of the parent, or nil
	revision string        // of the definition that was last compared with the base's
	outdated bool          // it differed
	attempts uint32
}

// keepBases takes bases when they are due, until ctx ends.
func (w *Writer) keepBases(ctx context.Context) {
	const shortest, longest = 250 * time.Millisecond, 30 * time.Second
	backlog := w.Spool.state().added // load must find that in the archive
	for pause := shortest; async.Sleep(ctx, pause); {
		w.mu.Lock()
		begun := w.log.begun
		w.mu.Unlock()
		spool := w.Spool.state()
		if !begun || spool.full || spool.trouble.err != nil || spool.added-spool.waiting < backlog {
			continue
		}
		err := w.keepBase(ctx)
		w.mu.Lock()
		w.trouble.set(err)
		w.mu.Unlock()
		if pause = min(4*pause, longest); err == nil {
			pause = shortest
		}
	}
}

func (w *Writer) keepBase(ctx context.Context) error {
	if !w.bases.loaded {
		if err := w.load(archive.RetryFor(ctx, archive.ShortRetry)); err != nil {
			return err
		}
	}
	policy := w.VM.Policy()
	w.mu.Lock()
	damaged := max(policy.Damaged, w.proof.damaged)
	w.mu.Unlock()
	if parent := w.bases.parent; parent != nil && parent.Origin < damaged {
		w.startOver()
	}
	if w.bases.parent == nil { // the next base reads everything
		w.comparison = comparison{finished: policy.Compare}
	}
	due, err := w.baseIsDue(ctx, policy)
	if due {
		err = w.takeBase(ctx)
	} else if err == nil {
		err = w.keepComparing(ctx, policy.Compare)
	}
	if archive.IsDamage(err) {
		w.startOver()
	}
	return err
}

// startOver makes the next base one that needs nothing of the earlier ones.
func (w *Writer) startOver() {
	w.bases.parent, w.bases.pages, w.bases.whole, w.bases.names = nil, nil, true, history.Names{}
}

// load finds the newest base, and what the guest has done since, as far as this Writer has not seen that itself.
func (w *Writer) load(ctx context.Context) error {
	if _, err := w.History.Open(ctx); err != nil {
		return err
	}
	if err := w.History.Sign(ctx); err != nil {
		return err
	}
	parent, err := w.History.Newest(ctx)
	if err != nil {
		return err
	}
	newest, err := w.History.Find(ctx, archive.Forever, archive.Forever)
	if lacksBase(err) || archive.IsDamage(err) || err == nil && newest.Branch != w.Branch {
		w.bases = bases{loaded: true, parent: parent, names: NamesOf(parent), whole: true}
		return nil
	} else if err != nil {
		return err
	}
	var earlier logState
	if earlier.last = newest.Base.Last; newest.Base.Run == w.Run {
		err = w.History.ReadBaseLog(ctx, newest.Base, func(k history.Chunk) error { earlier.add(&k); return nil })
	}
	if err == nil && newest.Base.Run == w.Run {
		err = w.History.ReadLog(ctx, newest.Log, func(k history.Chunk) (bool, error) {
			if k.Last > earlier.last || k.After == earlier.last { // a chunk without entries may list a repair
				earlier.last = k.Last
				earlier.add(&k)
			}
			return true, nil
		})
	}
	if err != nil && !archive.IsDamage(err) {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	l := &w.log
	w.base, w.chain = newest.Base, append(w.chain, newest.Log...)
	w.comparison.finished = w.base.Compared
	if err == nil && newest.Base.Run == w.Run && earlier.last >= l.blind {
		l.changed.Add(earlier.changed.List()...)
		l.blind, l.cost = 0, cost{max(l.cost.busy, earlier.cost.busy), max(l.cost.bytes, earlier.cost.bytes)}
	} else {
		l.lost = max(l.lost, l.blind, l.last)
	}
	w.bases = bases{loaded: true, parent: parent, names: NamesOf(parent), whole: parent == nil || parent.BaseName.Time != newest.Base.Time || parent.Partial() || parent.Run != w.Run || err != nil}
	return nil
}

// lacksBase reports whether the search for the latest moment has failed because the VM's own branch has no base.
func lacksBase(err error) bool {
	return errors.As(err, new(*archive.GapError)) || errors.As(err, new(*archive.ChoiceError))
}

// inFuture reports whether the clock has been set back since it showed a time.
func inFuture(t history.Millis) bool { return t > archive.Now()+60_000 }

// link describes the log that was uploaded between the newest base and the next, which has the entries up to last.
func (w *Writer) link(last event.Seq) archive.Link {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.base == nil || w.base.Run != w.Run {
		return archive.Link{}
	}
	return archive.Link{Base: w.base.Time, After: w.base.Last, Last: min(archive.ChainOf(w.base.BaseName, w.chain).Last, last)}
}

func (w *Writer) baseIsDue(ctx context.Context, policy Policy) (bool, error) {
	w.mu.Lock()
	base, lost, cost, segments := w.base, w.log.lost, w.log.cost, len(w.chain)
	broken := base == w.proof.replace || slices.ContainsFunc(w.chain, func(s archive.Segment) bool { return s.Run == w.Run && inFuture(s.Until) })
	w.mu.Unlock()
	switch b := &w.bases; {
	case base == nil || b.parent == nil || base.Run != w.Run || lost > base.Last || base.Time < policy.CheckFailed || inFuture(base.Time) || broken:
		return true, nil
	case w.comparison.finished != base.Compared:
		return true, nil
	case len(base.Unread) > 0 && w.toldUnreadable == 0: // another Writer took it, perhaps from another copy of the disk
		return true, nil
	case cost.busy >= maxBusy || cost.bytes >= maxLog+w.Memory || segments >= maxSegments:
		return true, nil
	case policy.Revision != b.revision:
		definition, _, err := w.VM.Definition(ctx)
		if err != nil {
			return false, err
		}
		b.revision, b.outdated = policy.Revision, !bytes.Equal(definition, base.Definition)
	}
	return w.bases.outdated, nil
}

// committed makes a base the newest. The log had a cost when the base was fixed.
func (w *Writer) committed(base *archive.Base, pages pageHashes, before cost) {
	w.bases = bases{loaded: true, parent: base, names: NamesOf(base), pages: pages, attempts: w.bases.attempts}
	w.mu.Lock()
	defer w.mu.Unlock()
	l := &w.log
	l.changed, l.cost = history.Extents{}, cost{l.cost.busy - before.busy, l.cost.bytes - before.bytes}
	l.changed.Add(l.round.Take()...)
	w.base, w.chain = base, slices.DeleteFunc(w.chain, func(s archive.Segment) bool {
		return s.Run != base.Run || s.Last < base.Last || s.Until < base.Time || inFuture(s.Until)
	})
}
