// SPDX-License-Identifier: Apache-2.0

package ship

import (
	"context"
	"errors"
	"fmt"
	"time"

	"tandem/internal/base/async"
	"tandem/internal/core/history"
	"tandem/internal/services/archive"
)

const (
	// A quick rehearsal comes every quickEvery, and after each base.
	quickEvery = 20 * time.Second
	// A thorough one lists the whole VM, so the pause after it grows with the objects that it has listed.
	pausePerObject = 100 * time.Millisecond
	longestPause   = 30 * time.Minute
	// proofLife is how long the log that is read back counts as restorable after a rehearsal.
	proofLife = 2 * time.Minute
)

// Findings are what the rehearsals have found.
type Findings struct {
	Proven time.Time      // when one last succeeded
	Damage error          // why a restore would not find what was uploaded
	Clock  error          // an archive.ClockError
	Rival  history.Millis // when another VM last wrote to the same history
}

// proof is what a Writer knows from its rehearsals.
type proof struct {
	Findings
	base    *archive.Base  // of the last one
	saved   history.Millis // the latest moment that is proven
	trouble trouble        // why the last one could not be done

	replace *archive.Base  // a base that another must follow
	damaged history.Millis // as in Policy
}

func (p *proof) holdsFor(base *archive.Base) bool {
	return p.base == base && p.Damage == nil && p.trouble.err == nil && time.Since(p.Proven) < proofLife
}

// verdict is the outcome of a rehearsal.
type verdict struct {
	failure error          // of the line
	damage  error          // in the archive
	saved   history.Millis // the latest moment in spite of the damage, or 0
	curable bool           // by a new base
}

// prover rehearses the restore of a Writer's latest moment.
type prover struct {
	*Writer
	rehearsal *archive.Rehearsal
	meter     archive.Meter
	clock     error

	thoroughAt, cureAt time.Time
	cures              int // how many bases in a row were damaged
}

func (w *Writer) keepProving(ctx context.Context) {
	p := &prover{Writer: w}
	p.rehearsal = w.History.Metered(&p.meter).NewRehearsal()
	var next time.Time
	var checkFailed history.Millis
	for async.Sleep(ctx, 250*time.Millisecond) {
		policy := w.VM.Policy()
		if policy.CheckFailed != checkFailed {
			checkFailed, next, p.thoroughAt = policy.CheckFailed, time.Time{}, time.Time{}
		}
		w.mu.Lock()
		base, due := w.base, w.base != w.proof.base || time.Now().After(next) && w.base != w.proof.replace
		w.mu.Unlock()
		if base == nil || !due {
			continue
		}
		v := p.rehearse(archive.RetryFor(ctx, archive.ShortRetry), base, policy)
		if next = time.Now().Add(max(quickEvery, w.Interval)); v.failure != nil {
			next = time.Now().Add(archive.ShortRetry)
		}
		for _, news := range p.conclude(base, v) {
			w.VM.Notice(news)
		}
	}
}

func (p *prover) rehearse(ctx context.Context, base *archive.Base, policy Policy) verdict {
	switch _, err := p.History.Open(ctx); {
	case archive.IsSpoiled(err):
		return verdict{damage: err}
	case err != nil:
		return verdict{failure: err}
	case base.Origin < policy.Damaged:
		return verdict{damage: errors.New("a verification has found damage in the newest base")}
	}
	if time.Now().After(p.thoroughAt) {
		if v := p.thorough(archive.RetryFor(ctx, proofLife), base); v.failure != nil || v.damage != nil {
			return v
		}
	}
	return verdictOf(p.rehearsal.Quick(ctx, base.BaseName, archive.MillisOf(time.Now().Add(-MaxInterval-max(quickEvery, p.Interval)))))
}

func (p *prover) thorough(ctx context.Context, base *archive.Base) verdict {
	p.mu.Lock()
	uploaded := archive.ChainOf(base.BaseName, p.chain)
	p.mu.Unlock()
	_, err := p.History.CheckClock(ctx, time.Now())
	if p.clock = nil; errors.As(err, new(archive.ClockError)) {
		p.clock = err
	}
	p.meter.Listed.Store(0)
	switch m, err := p.rehearsal.Thorough(ctx); {
	case err != nil:
		return verdictOf(err)
	case m.Base.Run == p.Run && m.Base.Time > base.Time && p.takesBase(): // it is being completed
		return verdict{}
	case m.Base.Time != base.Time || m.Base.Run != base.Run || m.Base.Last != base.Last:
		return verdict{damage: errors.New("a restore would begin with another base than the newest of this VM"), curable: true}
	case m.Time < uploaded.Until:
		return verdict{damage: errors.New("a part of the newest log has vanished from the archive"), saved: m.Time, curable: true}
	}
	p.thoroughAt = time.Now().Add(min(time.Duration(p.meter.Listed.Load())*pausePerObject, longestPause))
	return verdict{}
}

func (w *Writer) takesBase() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.attempt != nil
}

func verdictOf(err error) verdict {
	switch {
	case archive.IsDamage(err):
		return verdict{damage: err, curable: true}
	case lacksBase(err):
		return verdict{damage: errors.New("the VM's bases have vanished from the archive"), curable: true}
	}
	return verdict{failure: err}
}

// conclude takes a verdict on a base into the proof, and returns what is new in it.
func (p *prover) conclude(base *archive.Base, v verdict) (news []error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f := &p.proof
	if base != p.base {
		return nil
	}
	if p.rehearsal.Rival > f.Rival+history.Millis(time.Hour.Milliseconds()) {
		news = append(news, errors.New("another VM with this name writes to the archive too: see tandem archive history"))
	}
	f.base, f.Clock, f.Rival = base, p.clock, p.rehearsal.Rival
	switch f.trouble.set(v.failure); {
	case v.damage != nil:
		if f.Damage == nil {
			news = append(news, fmt.Errorf("the latest moment can't be restored from the archive: %w", v.damage))
		}
		f.Damage, f.saved, p.thoroughAt = v.damage, v.saved, time.Time{}
	case v.failure == nil:
		f.Damage, f.Proven, p.cures = nil, time.Now(), 0
	}
	if v.curable && f.replace != base && time.Now().After(p.cureAt) { // a storage that loses everything must not get base after base
		f.replace, p.cureAt, p.cures = base, time.Now().Add(time.Duration(p.cures)*time.Minute), p.cures+1
		if errors.As(v.damage, new(*archive.PackError)) {
			f.damaged = archive.Now()
		}
	}
	return news
}
