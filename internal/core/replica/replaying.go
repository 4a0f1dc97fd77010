// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"

	"tandem/internal/core/ft"
	"tandem/internal/core/replay"
	"tandem/internal/core/replica/batching"
	"tandem/internal/machine/event"
)

// replaying is the engine of a machine that its backups replay. The machine executes in the loop, a slice at a time.
type replaying struct {
	*live
	*replay.Recorder

	nextHash ft.Time
	owed     ft.Time // what the machine will rest, once that is worth it
	usual    ft.Time // that a turn of the machine takes
}

func (r *replaying) apply(in event.Input) error {
	err := r.Record(in, true)
	if err == nil {
		r.batches.Received(r.now, in)
	}
	return err
}

func (r *replaying) mark() {
	if r.idle {
		r.wake(true)
	} else {
		r.record(r.pace.tick(r.m, r.now))
	}
}

// hurry has nothing to do, because each entry ends a group.
func (r *replaying) hurry() {}

func (r *replaying) replays() bool { return true }

func (r *replaying) turn(work func() ft.Time) ft.Time { return work() }

func (r *replaying) busy() bool { return !r.idle }

// follow has nothing to prepare: any step can begin a replay.
func (r *replaying) follow(readers) error { return nil }

func (r *replaying) seesWrites() bool { return true }

// tellTime writes the entry that keeps a busy guest's clock, and so the backup,
// going: at least every 2 ms.
func (r *replaying) tellTime() {
	if !r.idle && r.now >= r.pace.next() {
		r.record(r.pace.tick(r.m, r.now))
	}
}

// run lets the machine execute, and hashes it now and then. Until due there is nothing
// else to do.
func (r *replaying) run(due ft.Time) {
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
		stop, err = r.RunNear(r.m.Step() + steps)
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
	r.hash()
	r.rest(took)
}

// runsOn takes an output, and reports whether the guest may continue without a turn of the loop.
func (r *replaying) runsOn() bool {
	r.collect()
	return r.done == nil && r.plan().Mute
}

// hash logs the machine's hash if that is due, and if anybody will compare it.
func (r *replaying) hash() {
	if r.now < r.nextHash {
		return
	}
	if r.nextHash = r.now + r.cfg.HashEvery; r.owner.hasReaders() {
		r.RecordHash(true)
	}
}

// leastRest is how long a machine rests at least that may not have all of its CPU: to
// sleep between any two slices would cost more than they do.
const leastRest = ft.Millisecond

// rest lets the machine rest after it ran, as long as its CPU share asks for. A turn that seems
// to be far longer than others is one in which its process stood still, stopped or without a
// processor, and so had its rest.
func (r *replaying) rest(ran ft.Time) {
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

// Patience is none, because an output's entry is sent at once.
func (r *replaying) Patience() ft.Time { return 0 }
