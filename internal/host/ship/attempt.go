// SPDX-License-Identifier: Apache-2.0

package ship

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"tandem/internal/base/async"
	"tandem/internal/core/history"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
)

const (
	// answerTime is how long the replica may be silent about a base.
	answerTime = time.Minute
	// maxRounds is how often a disk's changes are copied before the guest counts as too fast.
	maxRounds = 50
)

// attempt is the work on one base. A step of a comparison is an attempt without a builder and a stage.
type attempt struct {
	*Writer
	number  uint32
	builder *archive.Builder
	stage   *stage
	blind   event.Seq // of the log, when it began

	missing    []sector // from the next blocks
	unreadable []sector // when their blocks were read last

	answers  chan history.Message
	wantsLog atomic.Bool
	ended    chan struct{}
}

// deliver passes on a message of the replica, if it is for this attempt.
func (a *attempt) deliver(ctx context.Context, m history.Message) {
	if m.Kind == history.Entries && !a.wantsLog.Load() || m.Kind != history.Entries && m.Base != a.number {
		return
	}
	select {
	case a.answers <- m:
	case <-a.ended:
	case <-ctx.Done():
	}
}

// next returns the replica's next answer.
func (a *attempt) next(ctx context.Context) (m history.Message, err error) {
	silence := time.NewTimer(answerTime)
	defer silence.Stop()
	select {
	case m = <-a.answers:
	case <-ctx.Done():
		return m, ctx.Err()
	case <-silence.C:
		return m, fmt.Errorf("the primary has not answered for %v", answerTime)
	}
	if m.Kind == history.Failed {
		return m, fmt.Errorf("the base was given up, and is tried again: %.200s", bytes.ToValidUTF8(m.Data, nil))
	}
	if m.Kind == history.Unreadable {
		return m, a.noteUnreadable(m)
	}
	if m.Kind != history.Entries && a.builder != nil {
		a.mu.Lock()
		a.copied += uint64(len(m.Data))
		a.mu.Unlock()
	}
	return m, nil
}

// takeBase copies the disks in rounds, has the primary fix the base, and uploads it.
func (w *Writer) takeBase(ctx context.Context) error {
	stage, err := newStage(w.Dir)
	if err != nil {
		return err
	}
	defer stage.close()
	a := w.newAttempt()
	defer a.end()
	a.builder, a.stage = w.History.NewBuilder(w.bases.parent, archive.Now()), stage
	todo, known := a.begin()
	if !known {
		if todo, err = a.askDisks(ctx); err != nil {
			return err
		}
	}
	todo = a.withSuspectBlocks(todo)
	if err := a.builder.Compact(ctx); err != nil {
		return err
	}
	for rounds := 0; rounds < maxRounds; {
		if history.Count(todo) > history.MaxTake/2 {
			rounds++
		}
		if err := a.copyDisks(ctx, todo); err != nil {
			return err
		}
		var l logState
		if todo, l = a.nextRound(); l.blind != a.blind {
			return errors.New("the daemon has missed a part of the log, so the base is taken again")
		}
		if history.Count(todo) > history.MaxTake/2 {
			continue
		}
		if err := a.finish(ctx, todo, l); !errors.Is(err, errBusy) {
			return err
		}
		if !async.Sleep(ctx, 500*time.Millisecond) {
			return ctx.Err()
		}
	}
	return errors.New("the guest writes to its disks faster than a base can copy them")
}

// newAttempt returns the attempt that gets the replica's answers until its end.
func (w *Writer) newAttempt() *attempt {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.bases.attempts++
	// Answers that come while a pack is uploaded must not hold up the log, so the channel has room for them.
	w.attempt = &attempt{Writer: w, number: w.bases.attempts % (1 << 20), answers: make(chan history.Message, 2*readsAhead), ended: make(chan struct{})}
	return w.attempt
}

// withSuspectBlocks adds the blocks in which the newest base may be wrong, although the guest has not written them.
func (a *attempt) withSuspectBlocks(todo []history.Extent) []history.Extent {
	var all history.Extents
	all.Add(todo...)
	all.Add(a.comparison.differ.List()...)
	if a.base != nil {
		all.Add(a.base.Unread...)
	}
	return all.List()
}

// begin returns the blocks that may differ from the parent, if the log tells.
func (a *attempt) begin() (todo []history.Extent, known bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.blind, a.log.round = a.log.blind, history.Extents{}
	return a.log.changed.List(), !a.bases.whole && a.blind <= a.base.Seq
}

func (a *attempt) end() {
	close(a.ended)
	_ = a.conn.Send(history.Message{Kind: history.Cancel}) // a broken connection shows at the next read
	a.mu.Lock()
	defer a.mu.Unlock()
	a.attempt, a.copied = nil, 0
}

// nextRound returns the blocks that were written since the last round, and where the log stands.
func (a *attempt) nextRound() ([]history.Extent, logState) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.log.round.Take(), logState{last: a.log.last, blind: a.log.blind, cost: a.log.cost}
}

// finish has the primary fix the base, with the blocks that are left where the log stands, and uploads it.
func (a *attempt) finish(ctx context.Context, todo []history.Extent, at logState) error {
	c, err := a.capture(ctx, todo, at.last)
	defer c.close()
	if err != nil {
		return err
	}
	definition, files, err := a.VM.Definition(ctx)
	if err != nil {
		return err
	}
	keep, err := c.upload(ctx)
	for sum, path := range files {
		if keep = append(keep, archive.FilePrefix+sum); err == nil && !a.builder.Has(archive.FilePrefix+sum) {
			err = a.uploadFile(ctx, archive.FilePrefix+sum, path)
		}
	}
	if err != nil {
		return err
	}
	a.builder.Keep(keep)
	c.base.Run, c.base.Definition, c.base.Follows = a.Run, definition, a.link(c.base.Last)
	c.base.Unread, c.base.Compared = a.unreadBlocks(), a.comparison.finished
	base, err := a.builder.Commit(ctx, c.base)
	if err == nil {
		a.nameDisks(base)
		a.tellCorrected()
		a.committed(base, c.pages, at.cost)
		a.tellUnreadable()
	}
	return err
}

func (a *attempt) uploadFile(ctx context.Context, image, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return a.builder.Replace(ctx, image, f)
}
