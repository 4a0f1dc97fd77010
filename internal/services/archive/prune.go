// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"tandem/internal/core/history"
)

// Pruning says what to delete.
type Pruning struct {
	Retention
	// Of returns the retention of the VM that wrote a base. If it is set, each branch keeps that too, except the pruner's own.
	Of     func(*Base) Retention
	Drop   string // the Text of a branch of which nothing stays
	DryRun bool
}

// Pruned counts what was deleted.
type Pruned struct {
	Bases    int   `json:"bases"`
	Segments int   `json:"segments"`
	Packs    int   `json:"packs"`
	Bytes    int64 `json:"bytes"`
	Kept     int   `json:"kept_bases"`

	Retention Retention `json:"-"` // the longest periods that held for a branch
}

// ErrNoBranch is the error for a Drop that names nothing.
var ErrNoBranch = errors.New("the history has no such branch: tandem archive history lists them")

// pruner is the state of one Prune.
type pruner struct {
	*checker
	Pruning
	retained
	tree *tree
	log  []Segment

	longest  Retention       // of any branch
	counted  map[string]bool // the objects whose periods have counted
	verdicts map[BaseName]error
	failure  error          // of the bucket
	damage   error          // of a base that stays
	shield   history.Millis // a damaged base may need any pack up to here
}

// Prune deletes what is not to be kept. It can be interrupted at any point, and can run beside writers. If a base that stays is
// damaged, it prunes all the same, and then returns that damage. A history without a base stays as it is.
func (h *History) Prune(ctx context.Context, what Pruning, now time.Time) (done Pruned, err error) {
	p := &pruner{Pruning: what, longest: what.Retention, counted: map[string]bool{}, verdicts: map[BaseName]error{}}
	p.retained = retained{bases: map[BaseName]bool{}, logFrom: map[Run]history.Millis{}, intact: func(b BaseName) bool { return p.mark(ctx, b) }}
	if p.now, err = h.CheckClock(ctx, now); err != nil {
		return done, err
	}
	h = h.proven()
	if p.tree, err = h.readTree(ctx); err != nil || len(p.tree.bases) == 0 && p.Drop == "" {
		return done, err
	}
	if p.log, err = h.wholeLog(ctx); err != nil {
		return done, err
	}
	if p.checker, err = h.newChecker(ctx); err != nil {
		return done, err
	}
	p.retain(ctx)
	holds, releases := p.keepHeld(ctx)
	p.markKept(ctx)
	partial := p.markPartial(ctx)
	contacts, err := h.outdatedVersions(ctx, contactsDir, p.horizon)
	p.notice(err)
	if p.failure != nil {
		return done, p.failure
	}
	if err := p.confirmListing(ctx); err != nil {
		return done, err
	}
	steps, done := p.unneeded()
	for _, names := range append([][]string{partial, contacts, holds, releases}, steps...) {
		if err == nil && !p.DryRun {
			err = h.deleteAll(ctx, names)
		}
	}
	return done, cmp.Or(err, p.damage)
}

// retain decides for each branch. A run whose record is not settled is judged alone, because that record may be forged.
func (p *pruner) retain(ctx context.Context) {
	type group struct {
		branch Branch
		alone  Run
	}
	cutoff, branches, groups := p.ago(p.Keep), p.tree.byBranch(), map[group][]listedRun{}
	bases, log := p.tree.byRun(), groupBy(p.log, func(s Segment) Run { return s.Run })
	for run := range log {
		bases[run] = slices.Clip(bases[run]) // also for a run without a base
	}
	for run := range bases {
		g := group{branch: p.tree.branchOf(run)}
		if p.tree.runs[run].uploaded > cutoff {
			g.alone = run
		}
		groups[g] = append(groups[g], listedRun{run, p.tree.runs[run].uploaded, bases[run], log[run]})
	}
	all := len(groups)
	if maps.DeleteFunc(groups, func(g group, _ []listedRun) bool { return g.branch.Text() == p.Drop }); p.Drop != "" && len(groups) == all {
		p.failure = ErrNoBranch
	}
	p.horizon = cutoff
	for g, runs := range groups {
		p.branch(runs, p.retentionOf(ctx, g.branch, branches[g.branch]))
	}
}

func (p *pruner) notice(err error) {
	if !IsDamage(err) {
		p.failure = cmp.Or(p.failure, err)
	}
}

// mark keeps the packs of a base, and reports whether it has them all.
func (p *pruner) mark(ctx context.Context, b BaseName) bool {
	err, done := p.verdicts[b]
	if !done && p.failure == nil {
		err = p.checkObject(ctx, basesDir+b.name())
		p.verdicts[b] = err
	}
	if p.notice(err); IsDamage(err) {
		p.damage, p.shield = cmp.Or(p.damage, err), max(p.shield, b.credible(b.Time))
	}
	return err == nil
}

// markKept marks the bases that stay. It spares most of them, because a base needs only packs of its parent and packs that are
// newer than that parent.
func (p *pruner) markKept(ctx context.Context) {
	byTime := groupBy(p.tree.bases, func(b BaseName) history.Millis { return b.Time })
	for _, b := range p.tree.bases {
		parents := byTime[b.Parent]
		unreliable := func(parent BaseName) bool {
			return !p.bases[parent] || p.verdicts[parent] != nil || parent.uploaded > b.uploaded
		}
		if p.bases[b] && (b.Parent < p.horizon || b.Parent >= b.Time || parents == nil || slices.ContainsFunc(parents, unreliable)) {
			p.mark(ctx, b)
		}
	}
}

// markPartial marks the partial bases that a writer may continue, and returns the others.
func (p *pruner) markPartial(ctx context.Context) (old []string) {
	var recent []string
	p.notice(p.bucket.List(ctx, p.dir+partialDir, "", func(o Object) bool {
		t, err := strconv.ParseUint(o.Name, 10, 64)
		if err == nil && max(history.Millis(t), o.stored().uploaded) < p.horizon {
			old = append(old, partialDir+o.Name)
		} else if err == nil {
			recent = append(recent, partialDir+o.Name)
		}
		return true
	}))
	for i := 0; i < len(recent) && p.failure == nil; i++ {
		p.notice(p.checkObject(ctx, recent[i]))
	}
	return old
}

// unneeded returns the objects to delete, in steps after each of which no base lacks anything.
func (p *pruner) unneeded() (steps [][]string, done Pruned) {
	var bases, segments, packs, notes []string
	hasBase := map[Run]bool{}
	for _, b := range p.tree.bases {
		if hasBase[b.Run] = hasBase[b.Run] || p.bases[b]; !p.bases[b] {
			bases, done.Bytes = append(bases, basesDir+b.name()), done.Bytes+b.size
		}
	}
	for _, s := range p.log {
		if from, has := p.logFrom[s.Run]; !has || s.From < from {
			segments, done.Bytes = append(segments, s.object()), done.Bytes+s.size
		}
	}
	for id, pack := range p.packs {
		if _, used := p.used[id]; !used && id.time() > p.shield && max(id.time(), pack.uploaded) < p.horizon {
			packs, done.Bytes = append(packs, id.name()), done.Bytes+pack.size
		}
	}
	for run, n := range p.tree.runs {
		if _, hasLog := p.logFrom[run]; !hasLog && !hasBase[run] && n.uploaded < p.horizon {
			notes = append(notes, n.name)
		}
	}
	for _, n := range p.tree.periods {
		if !p.counted[n.name] && p.Of != nil && n.uploaded < p.horizon {
			notes = append(notes, n.name)
		}
	}
	for _, n := range p.tree.rewinds {
		if n.uploaded < min(p.horizon, p.ago(max(p.longest.Keep, p.longest.Daily))) {
			notes = append(notes, n.name)
		}
	}
	done.Bases, done.Segments, done.Packs, done.Kept = len(bases), len(segments), len(packs), len(p.bases)
	done.Retention = p.longest
	return [][]string{bases, segments, packs, notes}, done
}

func (h *History) deleteAll(ctx context.Context, names []string) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for _, name := range names {
		group.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return h.bucket.Delete(ctx, h.dir+name)
		})
	}
	return group.Wait()
}
