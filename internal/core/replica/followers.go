// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"errors"
	"fmt"
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// A primary has a line to each of its backups and passive followers. Package ft has the rules for
// several of them; this file admits them, and keeps the disks to those rules.

// Follower is a backup or a passive follower, as its primary sees it.
type Follower struct {
	ft.Peer
	ft.Status
}

// Followers returns those of a primary, oldest first.
func (r *Replica) Followers() (list []Follower) {
	if p, ok := r.role.(*primary); ok {
		for _, f := range p.ft.Followers() {
			list = append(list, Follower{f.Peer(), f.Status()})
		}
	}
	return list
}

// HasRoom reports whether this copy is a primary that would accept an additional backup.
func (r *Replica) HasRoom() bool {
	p, ok := r.role.(*primary)
	return ok && r.w.Channel != nil && p.ft.Room() == nil
}

// connected implements role.
func (r *primary) connected(l *line, who ft.Peer) {
	if f := r.ft.Find(who.Name); l.follower == nil && who.Rejoins && f != nil && f.State() == ft.Rejoining && r.lineOf(f) == nil {
		l.follower = f
	}
	if l.follower != nil {
		l.follower.Connected(r.now)
		return
	}
	if who.Rejoins {
		r.turnAway(l, &ft.Bye{Why: ft.Dismissed, Text: "this backup has been dropped"})
		return
	}
	if why := kindOf(r.m).unrecordable; who.Passive && why != "" {
		r.turnAway(l, &ft.Bye{Why: ft.Refused, Text: why})
		return
	}
	if c := r.cloning; c != nil && c.follower.Peer().Passive && !who.Passive && (who.Additional || r.ft.Backups() == 0) {
		r.giveUpBackup("a passive follower is dropped, because a new backup needs a clone first")
	}
	switch err := r.ft.Admits(who); {
	case err != nil && !errors.Is(err, ft.ErrState):
		r.report(Event{Kind: report.Trouble, Text: "a follower is refused: " + err.Error()})
		r.turnAway(l, &ft.Bye{Why: ft.Refused, Text: err.Error()})
	case err != nil || r.mover.moving.needsSolo() || r.starting.needsSolo() || r.snapshotFirst(who):
		r.turnAway(l, nil) // it dials again
	default:
		r.attach(l, who)
	}
}

// snapshotFirst reports whether a peer must wait for a snapshot, which its clone would abort. The VM's
// only backup does not wait.
func (r *primary) snapshotFirst(who ft.Peer) bool {
	return (r.taking.Under || r.freezing.left > 0) && (who.Passive || r.ft.Backups() > 0)
}

// turnAway ends a connection that belongs to no follower.
func (r *primary) turnAway(l *line, last *ft.Bye) {
	if last != nil {
		r.sendMessage(l, *last)
	}
	l.Hangup()
	r.releaseLine(l)
}

// followerChanged sees a follower change its state.
func (r *primary) followerChanged(c ft.FollowerChanged) {
	f, who := c.Follower, c.Follower.Peer()
	r.several = r.several || r.ft.Backups() > 1 || c.To == ft.Rejoining
	if r.several || who.Passive {
		now := r.ft.Status()
		r.report(Event{Kind: report.FollowerChanged, From: c.From, To: c.To, Cause: c.Cause, Epoch: now.Epoch, Text: who.Name + ": " + c.Why,
			Pause: r.pause.followBackup(c, now.State, r.now)})
	}
	if !who.Passive {
		r.pairer.backupChanged(c)
		r.verifier.endVerifying(errors.New("a backup was added or lost"))
	}
	if r.cloning != nil && r.cloning.follower == f && c.To != ft.Syncing {
		r.endClone()
	}
	if c.To != ft.Halted {
		return
	}
	if l := r.lineOf(f); l != nil {
		r.releaseLine(l)
	}
	if !r.ft.Followed() && !who.Passive {
		r.forgetReads()
	}
	if r.quiescing() && r.op.whom[0] == f {
		r.endOperation(fmt.Errorf("the backup did not take over (%s): this copy continues", c.Why))
	}
}

// choose finds the follower with a name, or without one all backups.
func (r *leader) choose(name string) ([]*ft.Follower, error) {
	if name == "" {
		return slices.DeleteFunc(slices.Clone(r.ft.Followers()), func(f *ft.Follower) bool { return f.Peer().Passive }), nil
	}
	if f := r.ft.Find(name); f != nil {
		return []*ft.Follower{f}, nil
	}
	return nil, refused("the VM has no backup with the token %q: the primary's status lists them", name)
}

// pollDetach ends a Detach when all whom it concerns are gone.
func (r *primary) pollDetach() {
	if r.op.Under && r.op.Name == DetachOperation && r.done == nil &&
		!slices.ContainsFunc(r.op.whom, func(f *ft.Follower) bool { return f.State() != ft.Halted }) {
		r.endOperation(nil)
	}
}

// inherit prepares a copy that goes live with backups of the former primary. They may lack the end
// of the log, so no disk request begins until they have it: it could be one that they would never make.
// They may also lack flushes that were deferred, up to the former primary's last entry. Requests wait for those too,
// because a write to a shared disk is an output.
func (r *primary) inherit(last event.Seq) {
	if r.anyOwn() {
		r.ft.Defer(last)
	}
	r.gate.inherited, _ = r.engine.Executed()
	for slot := range r.media.lastDone {
		r.media.lastDone[slot] = last
	}
	r.ft.ClaimToDismiss(r.anyTracked() || r.ft.Backups() > 1 && r.anyOwn())
	r.pairer.copyLeft(r.pairing.handedOver)
	if r.mover.moving.Phase == report.BothDisks {
		r.mover.moving.Phase, r.mover.moving.entry = report.Noting, r.gate.inherited
	}
}

// awaitFlush makes a flush that was pending at a takeover wait for the inherited backups too, and reports
// whether it is one. o is what this copy has done about it as a backup.
func (r *primary) awaitFlush(q event.DiskRequest, o *operation) bool {
	if r.gate.inherited == 0 || q.Op != event.DiskFlush || !q.Mode.Own() {
		return false
	}
	if o == nil || !o.begun {
		r.submit(q, r.m.LastOutput())
		return true
	}
	r.gate.flushes = append(r.gate.flushes, flush{device: q.Device, id: q.ID, output: r.m.LastOutput(), done: o.done, doneAt: r.now, result: o.outcome})
	return true
}

// flushEverywhere makes all backups take part in a flush of a replicated disk while there are several, even
// with flush=one. Such a backup claims before it has executed its log, and the claim makes its disks
// the current ones. For the same reason a dismissal ends with a claim then: the other backups may not have
// heard of it when flushes no longer wait.
func (r *primary) flushEverywhere(done event.DiskDone) {
	if r.ft.Backups() < 2 || slices.ContainsFunc(r.gate.flushes, func(f flush) bool { return f.device == done.Device && f.id == done.ID }) {
		return
	}
	for _, q := range r.m.PendingDisk() {
		if q.Device == done.Device && q.ID == done.ID && q.Op == event.DiskFlush && q.Mode.Own() {
			r.gate.flushes = append(r.gate.flushes, flush{device: q.Device, id: q.ID, output: r.m.LastOutput()})
		}
	}
}

// anyOwn reports whether the VM has a replicated disk.
func (r *Replica) anyOwn() bool {
	return slices.ContainsFunc(r.m.Config().Devices, func(d machine.Device) bool { return d.Disk.Own() })
}
