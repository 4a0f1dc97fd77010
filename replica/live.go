// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"

	"tandem/ft"
	"tandem/machine/event"
	"tandem/replay"
	"tandem/replica/batching"
)

// live runs a machine that no log tells what to do: a primary's, and that of a backup at the
// end of a lost primary's log.
type live struct {
	*Replica
	owner   owner
	rec     *replay.Recorder
	idle    bool // the machine waits for an input or its timer
	entropy []event.EntropyRequest
	batches batching.Controller

	starting starting // after a reset

	nextHash ft.Time
	hashStep event.Step
	resumeAt ft.Time // the CPU share is used up until then
	owed     ft.Time // what the machine will rest, once that is worth it
	usual    ft.Time // that a turn of the machine takes
}

// owner answers for what a live machine does.
type owner interface {
	// logged takes an entry of the log.
	logged(event.Entry)
	// emitted takes an output, whose mark is the newest entry.
	emitted(o event.Output, mark event.Seq)
}

func newLive(r *Replica, o owner) *live { return &live{Replica: r, owner: o} }

// append is the Recorder's sink.
func (r *live) append(e event.Entry) { r.owner.logged(e) }

// leaveLog makes the machine its own master where a Replayer has come to: it is told the
// time, and goes on.
func (r *live) leaveLog(end func(sink func(event.Entry)) (*replay.Recorder, error)) (err error) {
	if r.rec, err = end(r.append); err != nil {
		return err
	}
	r.pace.resume(r.m, r.now)
	r.entropy = r.m.PendingEntropy()
	_, ended := r.m.Exited()
	r.idle = !ended
	r.rouse(true)
	return nil
}

// record writes an entry at the step that the machine has reached, and takes
// what it emits.
func (r *live) record(in event.Input) {
	if r.done != nil {
		return
	}
	if err := r.rec.Record(in, true); err != nil {
		r.fail(fmt.Errorf("record %T: %w", in, err))
		return
	}
	r.stats.Traffic.in(in)
	r.batches.Received(r.now, in)
	r.collect()
}

func (r *live) timerDue() bool {
	t, ok := r.m.NextTimer()
	return r.idle && ok && r.now >= r.pace.hostTime(t)
}

// rouse ends the machine's wait: before anything else it learns the time.
func (r *live) rouse(due bool) {
	if due && r.idle {
		r.idle = false
		r.record(r.pace.waited(r.m, r.now))
	}
}

// tellTime writes the entry that keeps a busy guest's clock, and so the backup,
// going: at least every 2 ms.
func (r *live) tellTime() {
	if !r.idle && r.now >= r.pace.next() {
		r.record(r.pace.tick(r.m, r.now))
	}
}

func (r *live) answerEntropy() {
	for _, q := range r.entropy {
		b := make([]byte, q.Length)
		r.w.Entropy.Fill(b)
		r.rouse(true)
		r.record(event.Entropy{Device: q.Device, ID: q.ID, Data: b})
	}
	r.entropy = nil
}

// runSlice lets the machine execute, and hashes it now and then. Until due there is nothing
// else to do.
func (r *live) runSlice(due ft.Time) {
	due = min(due, r.pace.next(), r.nextHash)
	if r.share() < ft.FullShare {
		due = r.now // the machine rests
	}
	var stop event.Stop
	var err error
	r.m.HoldAtReset(true)
	least := sliceTime
	if r.plan().Mute {
		due = min(due, r.now+batching.CollectEvery) // even if no input comes: all clients may be waiting for answers
		least = max(least, due-r.now)
		if r.m.CanMute() {
			r.record(event.Control{Op: event.Transmit, Arg: event.Mute})
		}
	}
	took := r.execute(least, due, func(steps event.Step) bool {
		stop, err = r.rec.RunNear(r.m.Step() + steps)
		return err == nil && (stop == event.StopLimit || stop == event.StopOutput && r.runsOn())
	})
	r.stats.Ran += took
	r.collect()
	if err != nil {
		r.fail(fmt.Errorf("run the machine: %w", err))
		return
	}
	if stop != event.StopExit && r.m.Muted() { // by this slice, or by a primary that died during its last one
		r.record(event.Control{Op: event.Transmit, Arg: event.Poll})
		if stop == event.StopIdle {
			stop = event.StopLimit // the cards may have woken the guest
		}
	}
	switch stop {
	case event.StopIdle, event.StopExit:
		r.idle = true
	case event.StopReset:
		r.idle = true
		r.starting.await(r.now)
	case event.StopClock:
		r.record(r.pace.tick(r.m, r.now))
	}
	if r.hashDue() {
		r.recordHash()
	}
	r.rest(took)
}

// plan says how requests are batched now.
func (r *live) plan() batching.Plan { return r.batches.Plan(r.now, r.idle) }

// runsOn takes an output, and reports whether the guest may continue without a turn of the loop.
func (r *live) runsOn() bool {
	r.collect()
	return r.done == nil && r.plan().Mute
}

func (r *live) recordHash() {
	r.rec.RecordHash(true)
	wait := r.cfg.HashEvery
	if r.plan().Loaded {
		wait *= batching.RarerHashes
	}
	r.hashStep, r.nextHash = r.m.Step(), r.now+wait
}

// idleHashes is how many times rarer the hashes of a machine are that does next to nothing:
// they would cost as much as its timers.
const idleHashes = 10

func (r *live) hashDue() bool {
	steps, late := r.m.Step()-r.hashStep, r.now-r.nextHash
	return steps > 0 && late >= 0 && (steps >= r.cfg.HashSteps || late >= (idleHashes-1)*r.cfg.HashEvery)
}

// leastRest is how long a machine rests at least that may not have all of its CPU: to
// sleep between any two slices would cost more than they do.
const leastRest = ft.Millisecond

// rest lets the machine rest after it ran, as long as its CPU share asks for. A turn that seems
// to be far longer than others is one in which its process stood still, stopped or without a
// processor, and so had its rest.
func (r *live) rest(ran ft.Time) {
	ran = min(ran, 4*max(r.usual, sliceTime))
	r.usual += (ran - r.usual) / 8
	if share := ft.Time(r.share()); r.idle || share == ft.FullShare {
		r.owed = 0
	} else {
		r.owed += ran * (ft.FullShare - share) / share
	}
	if r.owed >= leastRest {
		if r.Status().Share < ft.FullShare {
			r.stats.Slowed += r.owed
		}
		r.resumeAt, r.owed = r.now+r.owed, 0
	}
}

// collect takes what the machine emitted.
func (r *live) collect() {
	seq, _ := r.rec.Executed()
	for _, o := range r.rec.Outputs() {
		r.stats.Outputs++
		r.stats.Traffic.out(o.Body)
		r.batches.Emitted(o.Body)
		if q, ok := o.Body.(event.EntropyRequest); ok {
			r.entropy = append(r.entropy, q)
			continue
		}
		r.owner.emitted(o, seq)
	}
	r.act()
}
