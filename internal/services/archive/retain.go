// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"iter"
	"slices"
	"time"

	"tandem/internal/core/history"
)

// # Why does pruning trust the time of an upload, and no signature?
//
// Whoever takes over the cluster has every key that it has. The time of an upload is the one thing that they can't
// choose. So an object may replace another only once its upload is older than the retention.
//
// # Why does an object that was uploaded in parts count as new, instead of being ignored?
//
// Tools that copy an archive upload large objects in parts, and some servers give every object such an ETag. Hiding
// those would lose archives. An object that counts as new can only make pruning keep more.

// Whoever can add objects can give them any name and, with the key, any content. So an object is a reason to delete another only
// once it is settled: both its name and its upload are older than the time for which every moment is kept. Until then it can only
// make pruning keep more.

// Retention says what pruning keeps: every moment for a while, and a base of each day for a longer while.
// The newest base of each branch and its log always stay.
type Retention struct {
	Keep  time.Duration `json:"keep_ns"`
	Daily time.Duration `json:"daily_ns"`
}

func (r Retention) atLeast(other Retention) Retention {
	return Retention{max(r.Keep, other.Keep), max(r.Daily, other.Daily)}
}

// retained decides which bases and which log stay.
type retained struct {
	now    history.Millis
	intact func(BaseName) bool

	bases   map[BaseName]bool
	logFrom map[Run]history.Millis // a run without an entry keeps no log
	horizon history.Millis         // a base that is not complete yet may need any pack from here on
}

// listedRun is the objects of a run, in the order of their names.
type listedRun struct {
	id     Run
	signed history.Millis // when its record was uploaded
	bases  []BaseName
	log    []Segment
}

// latest returns the latest time that the run's objects claim, and that of their last upload.
func (r listedRun) latest() (claim, upload history.Millis) {
	for _, b := range r.bases {
		claim, upload = max(claim, b.Time), max(upload, b.uploaded)
	}
	for _, s := range r.log {
		claim, upload = max(claim, s.Until), max(upload, s.uploaded)
	}
	return claim, upload
}

func (r listedRun) lastUpload() history.Millis { _, upload := r.latest(); return upload }

func (k *retained) ago(d time.Duration) history.Millis {
	return before(k.now, history.Millis(d.Milliseconds()))
}

// branch applies a retention to the runs of a branch.
func (k *retained) branch(runs []listedRun, r Retention) {
	cutoff := k.ago(r.Keep)
	var settled []BaseName
	signed := map[Run]history.Millis{}
	for i, run := range sortedBy(runs, listedRun.lastUpload) {
		signed[run.id] = run.signed
		old := slices.DeleteFunc(slices.Clone(run.bases), func(b BaseName) bool { return max(b.Time, b.uploaded) > cutoff })
		settled = append(settled, old...)
		if claim, upload := run.latest(); max(claim, upload) > cutoff || i == len(runs)-1 {
			k.openRun(run, old, cutoff)
		}
	}
	settled = sortedBy(settled, func(b BaseName) history.Millis { return b.Time })
	byUpload := sortedBy(settled, func(b BaseName) history.Millis { return b.uploaded })
	k.firstSound(slices.Backward(settled), k.withLog)
	k.firstSound(slices.Backward(byUpload), k.withLog) // the newest one, if its writer's clock was behind
	k.daily(slices.DeleteFunc(byUpload, func(b BaseName) bool { return b.Time <= k.ago(r.Daily) }), signed)
}

// daily keeps of each day the base that was uploaded first, which no forged one can precede. A base that is older than its run's
// record competes only within that run, because the record may have put it on the wrong branch.
func (k *retained) daily(byUpload []BaseName, signed map[Run]history.Millis) {
	type contest struct {
		day history.Millis
		run Run
	}
	for _, ofDay := range groupBy(byUpload, func(b BaseName) contest {
		if b.uploaded <= signed[b.Run] {
			return contest{b.Time / day, b.Run}
		}
		return contest{day: b.Time / day}
	}) {
		k.firstSound(slices.All(ofDay), func(b BaseName) { k.bases[b] = true })
	}
}

// openRun keeps all moments of a run after the cutoff, and what its writer may be working on.
func (k *retained) openRun(run listedRun, settled []BaseName, cutoff history.Millis) {
	parents := map[history.Millis]bool{} // a recent base vouches for the one before it, whatever lies between them
	for _, b := range slices.Backward(run.bases) {
		parents[b.Parent] = parents[b.Parent] || b.uploaded > cutoff
		if max(b.Time, b.uploaded) > cutoff || parents[b.Time] {
			k.withLog(b)
		}
	}
	working := k.firstSound(slices.Backward(settled), k.withLog).Time
	if working == 0 {
		if k.logFrom[run.id], working = 0, cutoff; len(run.log) > 0 {
			working = before(run.log[0].uploaded, slack)
		}
	}
	if run.lastUpload()+day > k.now {
		k.horizon = min(k.horizon, working)
	}
}

// firstSound keeps bases up to the first that can be relied on, and returns that one.
func (k *retained) firstSound(bases iter.Seq2[int, BaseName], keep func(BaseName)) BaseName {
	for _, b := range bases {
		if keep(b); !b.Postdated() && k.intact(b) {
			return b
		}
	}
	return BaseName{}
}

func (k *retained) withLog(b BaseName) {
	k.bases[b] = true
	if from, has := k.logFrom[b.Run]; !has || before(b.Time, slack) < from {
		k.logFrom[b.Run] = before(b.Time, slack)
	}
}
