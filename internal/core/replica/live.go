// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"

	"tandem/internal/core/ft"
	"tandem/internal/core/replay"
	"tandem/internal/core/replica/batching"
	"tandem/internal/machine/event"
)

// live runs a machine whose inputs do not come from a log: a primary's, or a backup's after the end of a lost primary's log.
type live struct {
	*Replica
	owner   owner
	engine  engine
	idle    bool // the machine waits for an input or its timer
	entropy []event.EntropyRequest
	batches batching.Controller

	starting starting // after a reset

	resumeAt ft.Time // the CPU share is used up until then
}

// owner receives the log entries and the outputs of a live machine.
type owner interface {
	// logged takes an entry of the log.
	logged(event.Entry)
	// emitted takes an output, whose mark is the newest entry.
	emitted(o event.Output, mark event.Seq)
	// hasReaders reports whether the log goes anywhere: to a follower, a recording or an archive.
	hasReaders() bool
}

func newLive(r *Replica, o owner) *live { return &live{Replica: r, owner: o} }

// append is the Recorder's sink.
func (r *live) append(e event.Entry) { r.owner.logged(e) }

// leaveLog lets the machine run by itself from where a Replayer has ended, and gives it the current time.
func (r *live) leaveLog(end func(sink func(event.Entry)) (*replay.Recorder, error)) error {
	rec, err := end(r.append)
	if err != nil {
		return err
	}
	r.engine = &replaying{live: r, Recorder: rec}
	r.pace.resume(r.m, r.now)
	r.entropy = r.m.PendingEntropy()
	_, ended := r.m.Exited()
	r.idle = !ended
	r.wake(true)
	return nil
}

// record writes an entry at the step that the machine has reached, and takes
// what it emits.
func (r *live) record(in event.Input) {
	if r.done != nil {
		return
	}
	r.archiver.offer(in)
	if err := r.engine.apply(in); err != nil {
		r.fail(fmt.Errorf("record %T: %w", in, err))
		return
	}
	r.stats.Traffic.in(in)
	r.collect()
}

func (r *live) timerDue() bool {
	return r.idle && r.now >= r.pace.wakeAt(r.m)
}

// wake ends the wait of an idle machine, if due. The machine gets the current time before any other input.
func (r *live) wake(due bool) {
	if due && r.idle {
		r.idle = false
		r.record(r.pace.waited(r.m, r.now))
	}
}

func (r *live) answerEntropy() {
	for _, q := range r.entropy {
		b := make([]byte, q.Length)
		r.w.Entropy.Fill(b)
		r.wake(true)
		r.record(event.Entropy{Device: q.Device, ID: q.ID, Data: b})
	}
	r.entropy = nil
}

// plan says how requests are batched now.
func (r *live) plan() batching.Plan { return r.batches.Plan(r.now, r.idle) }

// collect takes what the machine emitted.
func (r *live) collect() {
	r.collectOutputs()
	r.act()
}

// collectOutputs is collect, but leaves the protocol's actions to the next call of act.
func (r *live) collectOutputs() {
	seq, _ := r.engine.Executed()
	for _, o := range r.engine.Outputs() {
		r.stats.Outputs++
		r.stats.Traffic.out(o.Body)
		r.batches.Emitted(o.Body)
		if q, ok := o.Body.(event.EntropyRequest); ok {
			r.entropy = append(r.entropy, q)
			continue
		}
		r.owner.emitted(o, seq)
	}
}
