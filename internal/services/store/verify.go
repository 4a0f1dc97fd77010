// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"tandem/internal/base/atomicfile"
	"tandem/internal/core/world/checksum"
	"tandem/internal/services/filedisk"
	"tandem/internal/services/store/wire"
)

// Each export has checksums (filedisk.Checks), and a verifier that reads it: at first, every 30 days, and when a client asks.

const (
	// checksInfix follows an export's name in the names of the files of its checksums. They may lie among an operator's own files.
	checksInfix    = "@tandem"
	verifiedSuffix = ".verified"

	verifyEvery = 30 * 24 * time.Hour
	verifyAgain = time.Hour // after a verification has failed
	tendEvery   = 500 * time.Millisecond
	saveEvery   = time.Minute // the progress of a verification
)

// verification is the content of the file NAME@tandem.verified.
type verification struct {
	Ended   time.Time          `json:"ended,omitzero"` // the last one that has read everything
	Pass    pass               `json:"pass,omitzero"`
	Gaps    bool               `json:"gaps,omitempty"` // a pass is due, because data may lack checksums
	Damaged []filedisk.Finding `json:"damaged,omitempty"`
	Crowded bool               `json:"crowded,omitempty"` // the last pass has found more than Damaged can hold
}

// pass is a reading of a disk that is in progress. The zero value is none.
type pass struct {
	Rate     uint64 `json:"rate"`
	Next     uint64 `json:"next"`
	GapsOnly bool   `json:"gaps_only,omitempty"`
	Asked    bool   `json:"asked,omitempty"` // a client waits for it, so it does not wait for those of other exports
}

func (p pass) runs() bool { return p.Rate > 0 }

// verifier keeps the checksums of one export.
type verifier struct {
	name   string
	path   string // of its record
	size   func() uint64
	checks *filedisk.Checks
	log    *slog.Logger
	turn   chan struct{} // the store's: it has a value while any export has a pass that nobody has asked for

	asked      chan struct{}
	cancel     context.CancelFunc
	running    sync.WaitGroup
	rescanning sync.Mutex

	mu       sync.Mutex
	record   verification
	passes   int // counts the changes of record.Pass by clients
	failure  error
	failedAt time.Time
}

// checksBase returns how the paths of the files of an export's checksums begin.
func (x *export) checksBase() string { return filepath.Join(x.temp, x.name+checksInfix) }

// lastServed returns when a store last opened an export for writing, or the zero time. Every release rewrites the epoch file then.
func (x *export) lastServed() time.Time {
	if info, err := os.Stat(filepath.Join(x.temp, x.name+".epoch")); err == nil {
		return info.ModTime()
	}
	return time.Time{}
}

// startVerifier gives checksums to the disk of an export. served is what lastServed has returned before the export was opened.
func (s *store) startVerifier(x *export, f *filedisk.File, served time.Time) *verifier {
	name, base := x.name, x.checksBase()
	v := &verifier{name: name, path: base + verifiedSuffix, size: f.Size, log: s.log.With("export", name), turn: s.verifying, asked: make(chan struct{}, 1)}
	if b, err := os.ReadFile(v.path); err != nil || json.Unmarshal(b, &v.record) != nil {
		v.record = verification{} // so everything is read now
	}
	v.checks = f.KeepChecksums(base, v.record.Damaged, served)
	if err := v.checks.Trouble(); err != nil {
		v.log.Warn("the export has no checksums until its state directory takes them", "error", err)
	}
	var ctx context.Context
	ctx, v.cancel = context.WithCancel(context.Background())
	v.running.Go(func() {
		for ; ctx.Err() == nil; v.sleep(ctx, tendEvery, nil) {
			v.checks.Tend(time.Now())
		}
	})
	v.running.Go(func() { v.run(ctx) })
	return v
}

// stop must be called before the disk is closed.
func (v *verifier) stop() {
	v.cancel()
	v.running.Wait()
}

func (v *verifier) sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) {
	if d <= 0 {
		return
	}
	select {
	case <-ctx.Done():
	case <-wake:
	case <-time.After(d):
	}
}

func (v *verifier) run(ctx context.Context) {
	v.mu.Lock()
	saved, savedAt, hasTurn := v.record, time.Now(), false
	v.mu.Unlock()
	var pause time.Duration // between two saves, so that a long list of damage does not stall the pass
	for {
		v.rescanDoubted(ctx)
		record, passes := v.plan(time.Now())
		unmoved := record
		unmoved.Pass.Next = saved.Pass.Next
		since, ends := time.Since(savedAt), ctx.Err() != nil
		if isDue := !unmoved.equal(saved) && since >= pause || since > saveEvery; !record.equal(saved) && (isDue || ends) {
			began := time.Now()
			if pause = saveEvery; v.save(record, saved) {
				saved, pause = record, 4*time.Since(began)
			}
			savedAt = time.Now()
		}
		p := record.Pass
		hasTurn = v.takeTurn(hasTurn, p.runs() && !p.Asked && !ends)
		switch {
		case ends:
			return
		case p.runs() && (p.Asked || hasTurn):
			v.sleep(ctx, v.step(p, passes), v.asked)
		default:
			v.sleep(ctx, tendEvery, v.asked)
		}
	}
}

func (r verification) equal(o verification) bool {
	return r.Ended.Equal(o.Ended) && r.Pass == o.Pass && r.Gaps == o.Gaps && r.Crowded == o.Crowded && slices.EqualFunc(r.Damaged, o.Damaged, filedisk.Finding.Equal)
}

// takeTurn takes or returns the store's turn without waiting, and reports whether this export has it.
func (v *verifier) takeTurn(has, wants bool) bool {
	switch {
	case has && !wants:
		<-v.turn
	case wants && !has:
		select {
		case v.turn <- struct{}{}:
		default:
			return false
		}
	}
	return wants
}

// rescanDoubted reads the pieces in which a client's read has failed, and the damaged ones that were written.
func (v *verifier) rescanDoubted(ctx context.Context) {
	v.rescanning.Lock()
	defer v.rescanning.Unlock()
	for _, off := range v.checks.Doubted() {
		if ctx.Err() != nil {
			return
		}
		if _, err := v.checks.Scan(off, false); err != nil {
			return // it stays in doubt
		}
	}
}

// plan brings the record up to date, and begins a pass if one is due.
func (v *verifier) plan(now time.Time) (_ verification, passes int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	r := &v.record
	damaged, full := v.checks.Damaged()
	r.Damaged, r.Crowded, r.Gaps = damaged, r.Crowded || full, v.checks.TakeGaps() || r.Gaps
	isOld := now.Sub(r.Ended).Abs() >= verifyEvery
	switch {
	case r.Pass.runs(), v.checks.Trouble() != nil, now.Sub(v.failedAt) < v.retryTime():
	case isOld, r.Crowded && len(damaged) == 0:
		v.begin(pass{Rate: checksum.DefaultVerifyRate})
	case r.Gaps:
		v.begin(pass{Rate: checksum.DefaultVerifyRate, GapsOnly: true})
	}
	return *r, v.passes
}

// retryTime returns how long no pass begins by itself after one has failed, with v.mu held.
func (v *verifier) retryTime() time.Duration {
	if filedisk.IsFull(v.failure) {
		return saveEvery
	}
	return verifyAgain
}

// begin replaces the pass, with v.mu held.
func (v *verifier) begin(p pass) {
	r := &v.record
	r.Pass, r.Gaps, r.Crowded = p, false, r.Crowded && p.GapsOnly
	v.passes, v.failure = v.passes+1, nil
}

// step reads the next piece of a pass, and returns how long to wait.
func (v *verifier) step(p pass, passes int) time.Duration {
	began, size := time.Now(), v.size()
	s, err := filedisk.Scanned{Next: size}, error(nil)
	if p.Next < size {
		s, err = v.checks.Scan(p.Next-p.Next%filedisk.PieceSize, p.GapsOnly)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	switch r := &v.record; {
	case passes != v.passes:
	case errors.Is(err, filedisk.ErrChanging):
		return tendEvery
	case err != nil:
		v.log.Error("the export could not be verified", "error", err)
		v.abort(err)
	case s.Next < size:
		r.Pass.Next = s.Next
		return s.Time(p.Rate) - time.Since(began)
	case p.GapsOnly:
		r.Pass = pass{}
	default:
		r.Pass, r.Ended = pass{}, time.Now().UTC()
	}
	return 0
}

// abort ends the pass, with v.mu held.
func (v *verifier) abort(why error) {
	v.record.Pass, v.record.Gaps = pass{}, true
	v.passes, v.failure, v.failedAt = v.passes+1, why, time.Now()
}

// save reports whether the record was written.
func (v *verifier) save(r, before verification) bool {
	if d, was := sum(r.Damaged), sum(before.Damaged); d.Sectors > was.Sectors {
		v.log.Error("the export is damaged: check this host's drives, and restore the disk", "sectors", d.Sectors, "first_byte", d.First)
	}
	b, _ := json.Marshal(r) // it has only plain fields
	err := atomicfile.Write(v.path, 0o600, b)
	if err != nil && v.checks.Trouble() == nil {
		v.log.Warn("the result of a verification could not be saved", "error", err)
	}
	return err == nil
}

func sum(list []filedisk.Finding) (all filedisk.Damage) {
	for _, d := range list {
		all.Add(d.Damage)
	}
	return all
}

// answer does what a client asks, and describes the export.
func (v *verifier) answer(q wire.Verify) wire.Verified {
	v.mu.Lock()
	defer v.mu.Unlock()
	r, trouble := &v.record, v.checks.Trouble()
	reads := r.Pass.runs() && !r.Pass.GapsOnly
	recent := time.Since(r.Ended).Abs().Seconds() < float64(q.Unless) || time.Since(v.failedAt) < verifyAgain
	switch {
	case q.Stop && r.Pass.Asked:
		v.abort(errors.New("it was cancelled"))
	case q.Begin && trouble == nil && (q.Unless <= 0 || !reads && !recent):
		v.begin(pass{Rate: max(cmp.Or(q.Rate, checksum.DefaultVerifyRate), checksum.LeastVerifyRate), Asked: q.Unless <= 0})
		select {
		case v.asked <- struct{}{}:
		default:
		}
	}
	damaged, _ := v.checks.Damaged()
	d := sum(damaged)
	a := wire.Verified{Export: v.name, Running: r.Pass.runs() && !r.Pass.GapsOnly, Done: r.Pass.Next, Size: v.size(), Damaged: d.Sectors, FirstByte: d.First}
	if !r.Ended.IsZero() {
		a.Age = int64(time.Since(r.Ended).Abs()/time.Second) + 1
	}
	if v.failure != nil {
		a.Error = v.failure.Error()
	}
	if trouble == nil && filedisk.IsFull(v.failure) { // some sectors have got no checksums
		trouble = v.failure
	}
	if trouble != nil {
		a.Unchecked = trouble.Error()
	}
	return a
}

// verify answers OptVerify.
func (c *conn) verify(o option) error {
	var q wire.Verify
	if json.Unmarshal(o.data, &q) != nil {
		return c.reply(o, wire.RepErrInvalid, []byte("malformed request to verify an export"))
	}
	var list []wire.Verified
	if q.Export != "" {
		x, err := c.store.find(q.Export)
		if err != nil {
			kind, text := explain(err)
			return c.reply(o, kind, []byte(text))
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		x.verifier.rescanDoubted(ctx) // so that a client learns why its read has just failed
		list = append(list, x.verifier.answer(q))
	} else {
		list = c.store.troubled()
	}
	for _, a := range list {
		b, _ := json.Marshal(a) // it has only plain fields
		if err := c.reply(o, wire.RepInfo, b); err != nil {
			return err
		}
	}
	return c.reply(o, wire.RepAck, nil)
}

// troubled describes the exports that are damaged or lack checksums. A read-only one may well lie in a directory that is read-only too.
func (s *store) troubled() (list []wire.Verified) {
	for _, x := range s.served() {
		if a := x.verifier.answer(wire.Verify{}); a.Damaged > 0 || a.Unchecked != "" && !x.readOnly {
			list = append(list, a)
		}
	}
	return list
}
