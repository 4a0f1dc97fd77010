// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/core/migrate"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/machine/event"
)

// leader is the core of a primary: the live machine, its side of the protocol, and the operator's request.
type leader struct {
	*live
	ft *ft.Primary

	cloning *line // to the follower that is being made, if there is one
	op      Operation
}

// primary is the copy whose outputs leave, and what it alone has. Its parts know only what newPrimary gives them.
type primary struct {
	*leader

	receiver receiver
	display  display
	media    media
	mover    mover
	resyncer resyncer
	pairer   pairer
	verifier verifier

	typed    []byte // read from the terminal, and not yet given to the guest
	unpolled bool   // the devices were left alone in this turn, because the guest had a backlog
	sinkErr  error
	wait     wait // of the machine for the backup

	several bool // it has had more than one backup at a time

	source *migrate.Source // clone being sent
	clone  clone           // how that goes

	gate     gate             // of disk requests
	failures failures         // that the guest is not told of
	damage   damage           // of tracked disks
	strays   strays           // that this copy has begun as a backup
	finished []event.DiskDone // the same: to be recorded

	stalls    stalls
	diskWaits diskWaits

	crashes      uint64 // of the guest that have been seen
	reboots      reboots
	agentSession uint64 // that World.Agent knows of
	variables    variables
}

// lead makes this copy the primary.
func (r *Replica) lead(side *ft.Primary) *primary {
	p := newPrimary(r, side)
	p.receiver.inflow, p.receiver.firewall, p.receiver.dropped = &r.inflow, &r.firewall, r.w.Dropped
	r.firewall.Resume(r.now)
	p.reboots.seen = r.m.Reboots()
	p.crashes, p.diskWaits, p.display.stuckKeys = knownCrashes(r.Crashes()), newDiskWaits(r.m.Config().Devices), slices.Clone(r.keys)
	r.role, r.side = p, side
	return p
}

// Role implements role.
func (r *primary) Role() ft.Role { return ft.RolePrimary }

// poll implements role.
func (r *primary) poll() {
	r.media.pollInserting()
	r.media.pollEjecting()
	r.mover.pollMoving()
	r.pollDetach()
	r.releaseVariables()
}

func (r *primary) flush() {
	r.receiver.tellLogged()
	r.Replica.flush()
}

// do implements role.
func (r *primary) do(a ft.Action) {
	switch a := a.(type) {
	case ft.Record:
		for _, in := range a.Inputs {
			r.record(in)
		}
	case ft.Release:
		r.release(a.Last)
	case ft.FollowerChanged:
		r.followerChanged(a)
	}
}

// changed implements role.
func (r *primary) changed(c ft.Changed) { r.conclude(c) }

func (r *primary) claimed(epoch event.Epoch, o ft.Outcome, _ world.Record) {
	r.ft.Claimed(r.now, epoch, o)
}

func (r *primary) disconnected(l *line) {
	if l == r.cloning {
		r.endClone()
	}
	if l.follower != nil {
		l.follower.Disconnected(r.now)
	}
}

func (r *primary) detector(l *line) detector {
	if l.follower == nil {
		return nil
	}
	return l.follower
}

func (r *primary) message(l *line, m ft.Message) error {
	if l.follower != nil {
		l.follower.Receive(r.now, m)
	}
	return nil
}

func (r *primary) packet(l *line, kind byte, b []byte) error {
	switch op, slot, id, rest, err := parseResync(b); {
	case kind == packetTags && l == r.cloning && r.source != nil:
		return r.source.Tags(b)
	case kind == packetRelay && r.ft.Leaving(): // this copy has given up waiting, and is about to lose its claim
		l.announced = true
		return nil
	case kind != packetDisk:
		return unknownPacket(kind)
	case err == nil && op == verifyReply:
		return r.verifier.verifyReply(l, id, rest)
	case err == nil && op == resyncFlushed:
		r.tracked[slot].flushedThere(l.follower, id)
		return nil
	case l != r.cloning: // of a resynchronization that has ended
		return nil
	}
	return r.resyncer.resyncReply(b)
}

// maxConsoleBytes bounds what is typed in one entry.
const maxConsoleBytes = 4096

// turn implements role.
func (r *primary) turn() (next ft.Time) { return r.engine.turn(r.work) }

// work runs the protocol, takes inputs and runs the machine.
func (r *primary) work() (next ft.Time) {
	r.offload()
	r.ft.Tick(r.now)
	r.act()
	if r.done != nil {
		return r.now
	}
	if err := r.fencedOut(); err != nil {
		if !r.ft.Leaving() {
			r.report(Event{Kind: report.Trouble, Text: err.Error()})
		}
		r.ft.Fenced(r.now, err.Error())
		return r.now
	}
	r.confirmDisks()
	r.media.expire()
	r.handOver()
	r.startAgain()
	r.announce()
	r.shareFirewall()
	r.display.showScreen()
	still, due := r.sendClone()
	full, more := r.keepSnapshot()
	still, due = still || full, min(due, more, r.archiver.keepBase(r))
	r.pairer.settleTracked()
	due = min(due, r.verifier.verifyDisks(), r.handleDamage(), r.watchStalls())
	r.countWait()
	switch {
	case r.done != nil:
		return r.now
	case still || r.ft.Wait() != "":
		return min(due, r.ft.Deadline()) // an acknowledgement wakes it
	case r.awaitsRoom():
		r.display.drawScreen()
		return min(due, r.ft.Deadline(), r.display.viewing.drawDue(), r.handleDamage(), r.failures.room.due())
	case r.failures.stopped: // until the operator has seen to a disk
		r.display.drawScreen()
		return min(due, r.ft.Deadline(), r.display.viewing.drawDue())
	case r.awaitsDisks():
		r.display.drawScreen()
		return min(due, r.ft.Deadline(), r.display.viewing.drawDue(), r.diskWaits.next())
	case r.now < r.resumeAt:
		return min(due, r.resumeAt, r.ft.Deadline())
	}
	r.tellRequests()
	r.takeInputs()
	r.act()
	r.flush() // what was asked of the guest, so that the backup is awake when it answers
	switch {
	case r.quiescing(), r.starting.under: // completions and acknowledgements wake it
		return min(due, r.now+ft.Millisecond)
	case r.done == nil && !r.idle && r.ft.Wait() == "":
		until := min(due, r.ft.Deadline(), r.announcer.next, r.plan().Until)
		if r.receiver.moreFrames || r.receiver.blocked != 0 || len(r.typed) > 0 {
			until = r.now // the machine may make room
		}
		r.engine.run(until)
		r.reportCrash()
		r.holdVariables()
	}
	r.offload()
	return min(due, r.verifier.verifyDisks(), r.handleDamage(), r.nextTurn(), r.plan().Until, r.failures.room.due())
}

// offload tells the world whether to keep its system calls away from the guest's thread.
func (r *primary) offload() {
	if r.w.Loaded != nil {
		r.w.Loaded(r.plan().Loaded)
	}
}

// wait is why the machine waits for the backup, and since when that was counted.
type wait struct {
	why   string
	since ft.Time
}

// countWait adds up the time in which the machine must wait for the backup.
func (r *primary) countWait() {
	why := ""
	if s := r.ft.State(); s == ft.Syncing || s == ft.Protected {
		why = r.ft.Wait()
	}
	if r.wait.why != "" {
		if r.stats.Waited == nil {
			r.stats.Waited = map[string]ft.Time{}
		}
		r.stats.Waited[r.wait.why] += r.now - r.wait.since
		r.stats.WaitTime += r.now - r.wait.since
	} else if why != "" {
		r.stats.Waits++
	}
	r.wait = wait{why, r.now}
}

// nextTurn is when there is something to do again if nothing arrives. Before a rest the log
// goes out.
func (r *primary) nextTurn() ft.Time {
	if r.engine.busy() || r.starting.under || r.typable() > 0 || r.receiver.moreFrames || r.unpolled || r.receiver.unblocked() || r.gate.untold {
		return max(r.now, r.resumeAt)
	}
	next := max(r.pace.wakeAt(r.m), r.now)
	if len(r.m.PendingDisk()) == 0 {
		r.ft.Rests(r.now, next)
		r.act()
	} else {
		next = min(next, r.diskWaits.next())
	}
	return min(next, r.ft.Deadline(), r.announcer.next, r.display.viewing.due(), r.pressDue(), r.resetDue())
}

// fencedOut notices that a newer epoch has shut this copy out of its devices.
func (r *primary) fencedOut() error {
	for i, d := range r.devices.Disks {
		if d != nil && d.Fenced() {
			return fmt.Errorf("the disk in slot %d is fenced: another copy of the VM went live", i)
		}
	}
	for i, n := range r.devices.Networks {
		if n != nil && n.Fenced() {
			return fmt.Errorf("the network in slot %d is fenced: another copy of the VM went live", i)
		}
	}
	return nil
}

// logged implements owner.
func (r *primary) logged(e event.Entry) {
	r.stats.Entries++
	if r.cfg.Sink != nil && r.sinkErr == nil {
		if r.sinkErr = r.cfg.Sink(e); r.sinkErr != nil {
			r.report(Event{Kind: report.Trouble, Text: "recording stopped: " + r.sinkErr.Error()})
		}
	}
	r.archiver.logged(e)
	if c, ok := e.Input.(event.Control); ok {
		r.heed(c)
	}
	r.noteDeferred(e)
	if done, ok := e.Input.(event.DiskDone); ok {
		r.media.lastDone[done.Device] = e.Seq
	}
	if err := r.ft.Append(r.now, e); err != nil {
		r.report(Event{Kind: report.Trouble, Text: err.Error()})
	}
}

// hasReaders implements owner.
func (r *primary) hasReaders() bool { return r.ft.KeepsLog() || r.cfg.Sink != nil || r.archiver != nil }

// takeInputs records what arrived for the machine. One that waits is told the
// time first.
func (r *primary) takeInputs() {
	r.wake(r.timerDue())
	r.takeFinished()
	if r.unpolled = r.plan().Hold && !r.receiver.moreFrames; !r.unpolled {
		r.pollDevices()
	}
	r.takeTyped()
	r.takeAgentRequest()
	r.display.takeViewerInput()
	r.display.drawScreen()
	r.answerEntropy()
	r.pressAgain()
	r.handleCrash()
	r.reportReboot()
	r.reportMSRs()
	r.holdVariables()
	r.engine.tellTime()
}

// takeFinished records the completions that did not come from a disk's queue.
func (r *primary) takeFinished() {
	for _, done := range r.finished {
		if !r.keepsError(done) {
			r.complete(done)
		}
	}
	r.finished = nil
}

// pollDisks records the completions of disks.
func (r *primary) pollDisks() {
	for slot, d := range r.devices.Disks {
		for d != nil && r.done == nil {
			done, ok := d.Poll()
			if !ok {
				break
			}
			done.Device = event.DeviceID(slot)
			r.completed(done)
		}
	}
}

// pollDevices records the completions of disks and the frames of networks.
func (r *primary) pollDevices() {
	r.pollDisks()
	r.receiver.moreFrames, r.receiver.blocked = false, 0
	if r.unpolled = r.pace.isCatchingUp(r.m); r.unpolled { // a client's timeout would pass in an instant
		return
	}
	for slot, n := range r.devices.Networks {
		if n != nil {
			r.receiver.followLink(event.DeviceID(slot), n)
			r.receiver.takeFrames(event.DeviceID(slot), n, r.now)
		}
	}
}

// takeTyped hands on what was typed as far as the guest has room: what it doesn't
// read yet waits here and in the terminal.
func (r *primary) takeTyped() {
	if len(r.typed) == 0 {
		r.typed = r.w.Terminal.Read()
	}
	if n := r.typable(); n > 0 {
		r.wake(true)
		r.record(event.ConsoleIn{Device: r.cfg.Console, Data: r.typed[:n]})
		r.typed = r.typed[n:]
	}
}

// typable is how much of what was typed the guest can be given at once.
func (r *primary) typable() int {
	return min(len(r.typed), maxConsoleBytes, r.m.ConsoleRoom(r.cfg.Console))
}
