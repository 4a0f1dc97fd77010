// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"bytes"
	"errors"
	"fmt"

	"tandem/internal/core/ft"
	"tandem/internal/core/migrate"
	"tandem/internal/core/replay"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// backup is the copy that follows the log, and what it alone has.
type backup struct {
	*Replica
	ft *ft.Backup // nil while no primary has spoken

	target  *migrate.Target // clone arriving
	ram     []byte          // of the clone that arrived
	rep     *replay.Replayer
	spoiled bool   // the machine has diverged
	ahead   *ahead // of the log that has ended, if this copy may go on

	follower follower
	resynced resynced // its own disks
	verified verified

	marking   world.Pending[bool] // its disks as current
	markAgain ft.Time
	marked    event.Epoch // for which that was begun last

	fence  pendingFence
	redial ft.Time // where nobody has spoken: when to try again, or 0
}

// Role implements role.
func (r *backup) Role() ft.Role { return ft.RoleBackup }

// pendingFence is one that the world is busy with.
type pendingFence struct {
	epoch event.Epoch
	open  world.Pending[world.Devices]
}

// poll implements role.
func (r *backup) poll() {
	r.pollFollowed()
	r.pollOffers()
	r.pollMarking()
	q := r.fence
	if q.open == nil {
		return
	}
	devices, err, ok := q.open.Poll()
	if !ok {
		return
	}
	r.fence = pendingFence{}
	if errors.Is(err, world.ErrOutdated) {
		r.ft.Fail(r.now, err.Error())
		return
	}
	if err == nil {
		r.replaceDevices(devices)
	} else {
		r.report(Event{Kind: report.Trouble, Text: "fencing older epochs: " + err.Error()})
	}
	r.ft.Fenced(r.now, q.epoch, err)
}

// replaceDevices takes the devices of a new epoch in place of those that a backup had.
func (r *backup) replaceDevices(devices world.Devices) {
	for i, d := range r.devices.Disks {
		if d != nil && d != devices.Disks[i] {
			d.Close()
		}
	}
	r.devices = devices
}

// do implements role.
func (r *backup) do(a ft.Action) {
	switch a := a.(type) {
	case ft.Apply:
		if err := r.rep.Feed(a.Entries...); err != nil {
			r.diverged(err)
			return
		}
		r.follower.foresee(a.Entries)
		r.archiver.received(a.Entries)
	case ft.Fence:
		r.fence = pendingFence{a.Epoch, r.w.Site.Open(a.Epoch)}
	case ft.Follow:
		r.w.Channel.Follow(a.Address)
	case ft.GoLive:
		r.goLive(a)
	}
}

// changed implements role.
func (r *backup) changed(c ft.Changed) {
	if c.To == ft.Draining || c.From == ft.Replaying && c.To == ft.Claiming {
		r.giveUpSnapshot(goesOnHere)
	}
	if c.To != ft.Draining {
		return
	}
	st := r.ft.Status()
	r.report(Event{Kind: report.Drain, Seq: st.Acked, Text: fmt.Sprintf("%d entries to execute", st.Acked-st.Backup.Executed)})
}

func (r *backup) claimed(epoch event.Epoch, o ft.Outcome, rec world.Record) {
	if o == ft.Lost {
		r.ft.Outbid(r.now, epoch, ft.Winner{Epoch: rec.Epoch, Owner: rec.Owner, Backups: rec.Named()})
		return
	}
	r.ft.Claimed(r.now, epoch, o)
}

func (r *backup) detector(*line) detector {
	if r.ft == nil {
		return nil
	}
	return r.ft
}

func (r *backup) connected(*line, ft.Peer) {
	if r.ft == nil { // the primary speaks first, if it lives
		r.redial = r.now + r.cfg.FT.Stall
		return
	}
	r.ft.Connected(r.now)
}

func (r *backup) disconnected(*line) {
	if r.ft == nil {
		r.redial = r.now + redialEvery
		return
	}
	r.ft.Disconnected(r.now)
}

// turn executes what the log allows.
func (r *backup) turn() (next ft.Time) {
	if r.ft == nil {
		return r.awaitPrimary()
	}
	r.ft.Tick(r.now)
	r.act()
	if r.gone() { // what its disks have done since is not for a backup
		return r.now
	}
	r.pollDisks()
	r.act()
	if r.sendTags() {
		return r.now
	}
	if r.mayRunAhead() {
		return r.runAhead()
	}
	if r.rep == nil || !r.follower.told || r.spoiled || r.done != nil {
		return r.deadline()
	}
	r.beginOperations()
	if r.done != nil || r.ft.State() == ft.Halted {
		return r.deadline()
	}
	still, due := r.keepSnapshot()
	if still {
		return min(due, r.now+ft.Millisecond)
	}
	until := min(due, r.deadline())
	if len(r.follower.operations) > 0 {
		until = r.now // one may wait for another, or for the machine
	}
	var wait replay.Wait
	var err error
	last := r.rep.LastOutput()
	r.execute(sliceTime, until, func(steps event.Step) bool {
		wait, err = r.rep.Advance(steps)
		return wait == replay.WaitBudget && err == nil && r.rep.LastOutput() == last
	})
	r.keepOutputs()
	if err != nil {
		r.diverged(err)
		r.act()
		return r.deadline()
	}
	retry := r.beginOperations()
	r.inspect()
	_, exited := r.m.Exited()
	if err := r.ft.Executed(r.now, r.progress(), exited); err != nil {
		r.report(Event{Kind: report.Trouble, Text: err.Error()})
	}
	r.act()
	if wait == replay.WaitBudget || r.mayRunAhead() {
		return r.now
	}
	return min(retry, due, r.deadline())
}

// gone reports that this copy has gone live, and is a backup no more.
func (r *backup) gone() bool { return r.role != role(r) }

func (r *backup) deadline() ft.Time {
	if r.done != nil || r.gone() {
		return r.now
	}
	return r.ft.Deadline()
}

// keepOutputs keeps the external outputs until the primary says that they left.
func (r *backup) keepOutputs() {
	for _, o := range r.rep.Outputs() {
		if r.passive() {
			continue
		}
		r.archiver.emitted(o.Body)
		if f, ok := o.Body.(event.FrameOut); ok {
			if len(f.Frame.Data) == 0 { // a checkpoint has left it out
				continue
			}
			r.announcer.learn(f)
		}
		if q, ok := o.Body.(event.DiskRequest); ok {
			r.follower.asked(q, o.ID)
			continue // it is issued again if it is pending, and never repeated
		}
		if o.External() {
			r.held = append(r.held, heldOutput{o, r.now})
		}
	}
}

// applied sees each entry after it was applied.
func (r *backup) applied(e event.Entry) {
	switch in := e.Input.(type) {
	case event.Released:
		r.keepOutputs()
		n := 0
		for n < len(r.held) && r.held[n].ID <= in.Last {
			r.held[n] = heldOutput{}
			n++
		}
		r.held = r.held[n:]
	case event.Clock:
		r.pace.follow(r.m, r.clock())
	case event.Checkpoint:
		if in.Part == event.StatePart {
			r.pace.follow(r.m, r.clock())
			r.pace.learn(r.m.Time(), r.clock())
		}
	case event.Control:
		r.follow(in)
	case event.Key:
		r.keys.note(in)
	case event.Medium:
		r.noteMedium(in)
	case event.DiskDone:
		r.keepOutputs() // it may have been asked for in this very slice
		r.reportFlush(e.Seq, in)
		r.follower.settled(in)
		r.tracked[in.Device].completed(in)
	}
	r.archiver.logged(e)
	if r.archiver != nil && e.Input.Kind() == event.KindOutputMark { // the archive notes a frame at the same entry as the primary does
		r.keepOutputs()
	}
}

// follow does what an operation asks of a backup.
func (r *backup) follow(c event.Control) {
	switch c.Op {
	case event.Activate:
		if c != ft.Bystander {
			r.synchronized(event.Epoch(c.Arg - 1))
		}
	case event.Switch:
		r.pairing.handedOver = true
	case event.Snapshot, event.Frozen:
		r.heedSnapshot(c)
	case event.Resize:
		if slot, size := event.Resized(c.Arg); r.devices.Disks[slot] != nil {
			r.grow(slot, size)
		}
	}
	r.heed(c)
}

// diverged reports that this copy is no longer the same machine.
func (r *backup) diverged(err error) {
	r.spoiled = true
	r.unpair()
	done := r.progress()
	seq := done.Executed
	if d := (*replay.Divergence)(nil); errors.As(err, &d) {
		seq = d.Seq
	}
	r.report(Event{Kind: report.Diverged, Seq: seq, Text: err.Error()})
	r.ft.Diverged(r.now, done, r.rep.LastOutput(), seq, err.Error())
}

// goLive makes this copy the VM (design §5, rule 4): the log is drained, the
// claim won and the devices are open in the new epoch.
func (r *backup) goLive(a ft.GoLive) {
	var p *primary
	side, err := r.ft.Primary(r.now)
	if err == nil {
		p = r.lead(side)
		p.verifier.verifying.lastID = r.verified.lastID // its disks may still be busy with those
		err = r.handTo(p, a)
	}
	if err != nil {
		r.done = fmt.Errorf("%w: go live: %w", ErrHalted, err)
		return
	}
	r.stats.Failovers++
	r.archiver.findPending()
	p.mover.resumeMoving()
	if p.ft.Followed() {
		p.inherit(a.Seq)
	}
	p.beginAnnouncing()
	r.w.Channel.Release()
	if !r.w.Channel.Welcome() {
		r.report(Event{Kind: report.Trouble, Text: "this copy has no address for a new backup to connect to, so the VM stays unprotected; start backups with --listen"})
	}
	if !a.Restart {
		p.repeat(a.Released)
		p.reissue(&r.follower)
	}
	r.report(Event{Kind: report.WentLive, Epoch: a.Epoch, Seq: a.Seq})
}

// handTo gives the machine to the primary that this copy is now, with what it has done ahead.
func (r *backup) handTo(p *primary, a ft.GoLive) error {
	end := r.rep.GoLive
	if a.Restart || a.Diverged {
		r.archiver.diverged()
	}
	switch {
	case a.Restart:
		return r.boot(p, a)
	case a.Diverged:
		r.report(Event{Kind: report.Trouble, Epoch: a.Epoch, Seq: a.Seq, Text: "this copy has diverged but continues anyway (on-divergence=continue): " +
			"check the VM's data, which may differ from what clients have seen"})
		end = r.rep.Abandon
	}
	if r.ahead == nil {
		return kindOf(r.m).takeOver(p, end)
	}
	p.live, r.ahead.owner = r.ahead.live, p
	for _, e := range r.ahead.log {
		p.logged(e)
	}
	return nil
}

// boot starts the VM from its disk, in place of a copy that has diverged (design
// §1). It is the same computer, cut off from power and switched on: what the lost
// primary was told to be on the disk is there. Seq goes on. Step, outputs and what
// follows from them begin anew: whoever counts them (a Replayer, a client of the
// status) begins with this log.
func (r *backup) boot(p *primary, a ft.GoLive) error {
	cfg := r.m.Config()
	cfg.Wall, cfg.Console = r.w.Clock.Wall(), machine.ConsoleStart(a.Epoch)
	cfg.Seed = make([]byte, len(cfg.Seed))
	r.w.Entropy.Fill(cfg.Seed)
	cfg.SetVariables(r.m.Variables())
	generation := r.m.Generation()
	r.m = nil // nothing touches its memory any more
	blank(r.ram)
	m, err := machine.New(cfg, r.ram)
	if err == nil {
		m.SetGeneration(generation)
	}
	if err == nil && r.w.Engine != nil {
		err = r.w.Engine(m)
	}
	if err == nil {
		err = r.prepare(m)
	}
	if err != nil {
		return fmt.Errorf("boot the VM again: %w", err)
	}
	r.m, r.held, r.announcer.known = m, nil, nil
	r.boots++
	r.msrs = 0
	r.pace.start(m, r.now)
	if err := p.startEngine(a.Seq); err != nil {
		return err
	}
	if r.w.Starts != nil {
		p.starting.await(r.now)
	}
	r.report(Event{Kind: report.Restarted, Epoch: a.Epoch, Seq: a.Seq,
		Text: "this copy had diverged from the log of the lost primary: the VM boots from its disk (on-divergence=restart)"})
	return nil
}

// blank zeroes memory, and leaves alone what is zero: it may not exist yet.
func blank(b []byte) {
	var zero [4096]byte
	for ; len(b) > 0; b = b[min(len(b), len(zero)):] {
		if page := b[:min(len(b), len(zero))]; !bytes.Equal(page, zero[:len(page)]) {
			clear(page)
		}
	}
}

// repeat emits again what is not known to have left, and what the machine has said since.
// Disk operations are not among it: those still outstanding are re-issued, the others are
// done.
func (r *primary) repeat(released event.OutputID) {
	held := r.held
	r.held = nil
	mark, _ := r.engine.Executed()
	for _, o := range held {
		if o.ID > released {
			r.held = append(r.held, o)
			r.hold(o.Output, mark)
		}
	}
	r.act()
}
