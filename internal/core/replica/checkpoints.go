// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"

	"tandem/internal/core/checkpoint"
	"tandem/internal/core/ft"
	"tandem/internal/core/replay"
	"tandem/internal/machine/event"
)

// checkpoints is the engine of a machine whose vCPUs run beside the loop. It never waits for them, except to pause them.
type checkpoints struct {
	*checkpoint.Recorder
	p *primary

	ran      bool    // in this turn
	rests    bool    // for the link, in this turn
	computes bool    // see checkpoint.Hardware.Run
	since    ft.Time // the vCPUs have run without a rest
}

// sharePeriod is the time in which a guest with less than its full CPU share runs once and rests once.
const sharePeriod = 20 * ft.Millisecond

func (r *primary) startCheckpoints(last event.Seq) error {
	r.useCheckpoints(last)
	return r.hardware.Tick(r.pace.ticks(r.now))
}

func (r *primary) useCheckpoints(last event.Seq) {
	cfg := r.cfg.Checkpoints
	cfg.FreeLag = r.cfg.FT.LagCut
	rec := checkpoint.NewRecorder(cfg, r.m, r.hardware, last, r.clock, r.append)
	r.engine = &checkpoints{Recorder: rec, p: r, since: r.now}
	r.m.HoldAtReset(true)
}

// continueCheckpoint makes a backup's machine live, where the Replayer has brought it. Those who read the log have the
// machine as it is there, so checkpoints must begin before anything changes it, even the time.
func (r *primary) continueCheckpoint(end func(sink func(event.Entry)) (*replay.Recorder, error)) error {
	log, err := end(r.append)
	if err != nil {
		return err
	}
	last, _ := log.Executed()
	if r.useCheckpoints(last); r.logIsRead() {
		if err := r.engine.follow(backupsInherited); err != nil {
			return err
		}
	}
	return r.hardware.Tick(r.pace.ticks(r.now))
}

// logIsRead reports whether anybody needs checkpoints.
func (r *primary) logIsRead() bool { return len(r.ft.Followers()) > 0 || r.archiver != nil }

func (c *checkpoints) apply(in event.Input) error { return c.Record(in) }

func (c *checkpoints) mark() { c.Mark() }

func (c *checkpoints) hurry() { c.Hurry() }

func (c *checkpoints) replays() bool { return false }

// tellTime has nothing to log, because each checkpoint has the time.
func (c *checkpoints) tellTime() {}

func (c *checkpoints) seesWrites() bool { return c.p.hardware.Tracks() }

func (c *checkpoints) busy() bool { return c.computes }

func (c *checkpoints) turn(work func() ft.Time) ft.Time {
	r := c.p
	if !r.logIsRead() {
		c.Unprotect()
	}
	if r.quiescing() { // or a vCPU could send after handOver has looked, and a checkpoint holds only some frames
		c.check(r.hardware.Pause())
	}
	if !r.ft.Leaving() {
		c.check(r.hardware.Tick(r.pace.ticks(r.now)))
		c.collect()
	}
	c.ran = false
	next := work()
	if r.done != nil {
		return next
	}
	if !c.ran {
		c.pace()
		c.since = max(r.now, r.resumeAt)
		c.check(r.hardware.Pause())
		c.collect()
	}
	if r.now = r.clock(); r.now >= c.due() {
		c.check(c.Take(c.ran))
		c.send()
		if c.rests {
			next = r.now
		}
	}
	if r.stats.Checkpoints = c.Stats(); c.ran {
		next = min(next, c.RestAt())
	}
	next = min(next, c.Sweep())
	c.collect()
	if r.m.Held() && !r.starting.under {
		r.starting.await(r.now)
		return r.now
	}
	return min(next, c.due(), c.restAt(), r.ft.Deadline())
}

// send encrypts and sends a checkpoint. The vCPUs can use the devices meanwhile, which they could not at the end of the turn.
func (c *checkpoints) send() {
	c.collect()
	c.p.act()
	c.p.hardware.Unlocked(c.p.Replica.flush)
}

func (c *checkpoints) collect() {
	c.Collect()
	c.p.collect()
}

// due is when the next checkpoint is.
func (c *checkpoints) due() ft.Time {
	r := c.p
	if r.ft.Leaving() {
		return ft.Never
	}
	if r.verifier.verifying.round != nil { // the backups wait for the entries before it
		c.Hurry()
	}
	return c.Due(r.ft.Logged(), r.ft.State() == ft.Protected)
}

func (c *checkpoints) run(ft.Time) {
	r := c.p
	switch {
	case r.m.Held():
	case r.taking.paused && r.taking.memory != nil: // nothing would save a page before the guest writes to it
	case c.pace():
		c.computes = false // an acknowledgement wakes it
	case r.now >= c.restAt():
		r.resumeAt = r.now + sharePeriod*ft.Time(ft.FullShare-r.Replica.share())/ft.FullShare
		if r.Status().Share < ft.FullShare {
			r.stats.Slowed += r.resumeAt - r.now
		}
		c.computes = true
	default:
		var err error
		c.computes, err = r.hardware.Run()
		c.ran = true
		c.check(err)
	}
}

// pace reports whether the guest must wait for the link.
func (c *checkpoints) pace() bool {
	c.rests = c.Rests(c.p.ft.Logged(), c.p.ft.State() == ft.Protected)
	return c.rests
}

// restAt is when the guest has used up its CPU share.
func (c *checkpoints) restAt() ft.Time {
	if share := c.p.Replica.share(); share < ft.FullShare {
		return c.since + sharePeriod*ft.Time(share)/ft.FullShare
	}
	c.since = c.p.now
	return ft.Never
}

func (c *checkpoints) follow(change readers) (err error) {
	switch change {
	case cloneBegins:
		c.BeginClone()
	case cloneFreezes:
		err = c.FreezeClone()
	case cloneEnds:
		c.EndClone()
	case backupsInherited:
		err = c.Inherit()
	}
	return err
}

// check ends this copy if its hardware has failed.
func (c *checkpoints) check(err error) {
	if err != nil {
		c.p.fail(fmt.Errorf("run the machine: %w", err))
	}
}
