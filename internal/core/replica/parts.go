// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"tandem/internal/core/ft"
	"tandem/internal/machine/event"
)

// newPrimary gives each part of a primary the data that it uses. The leader is all that the parts can call, and each sees only the methods in its interface.
func newPrimary(r *Replica, side *ft.Primary) *primary {
	l := &leader{ft: side}
	p := &primary{leader: l}
	l.live = newLive(r, p)
	p.receiver = receiver{receiverNeeds: l, m: r.m, ft: side, networks: &r.devices.Networks}
	p.display = display{displayNeeds: l, m: r.m, ft: side, viewers: r.w.Viewers, keys: &r.keys, pace: &r.pace}
	p.media = media{mediaNeeds: l, m: r.m, ft: side, site: r.w.Site, disks: &r.devices.Disks, op: &l.op, grows: &r.grows, failures: &p.failures}
	p.mover = mover{moverNeeds: l, m: r.m, ft: side, site: r.w.Site, disks: &r.devices.Disks}
	p.resyncer = resyncer{resyncerNeeds: l, m: r.m, site: r.w.Site, disks: &r.devices.Disks, tracked: &r.tracked, stats: &r.stats, cloneShare: r.cfg.CloneShare, damage: &p.damage}
	p.pairer = pairer{pairerNeeds: l, m: r.m, ft: side, tracked: &r.tracked, pairing: &r.pairing, op: &l.op, settleEvery: r.cfg.SettleEvery}
	p.verifier = verifier{verifierNeeds: l, m: r.m, disks: &r.devices.Disks, tracked: &r.tracked, damage: &p.damage, moving: &p.mover.moving}
	return p
}

type receiverNeeds interface {
	wake(due bool)
	record(event.Input)
	executed() (event.Seq, event.Step)
}

type displayNeeds interface {
	turnTime() ft.Time
	clock() ft.Time
	wake(due bool)
	record(event.Input)
	executed() (event.Seq, event.Step)
	markLog()
}

type mediaNeeds interface {
	turnTime() ft.Time
	ending() error
	wake(due bool)
	record(event.Input)
	control(event.ControlOp, uint64)
	act()
	report(Event)
	endOperation(error)
	noteMedium(event.Medium)
	reportMedium(event.Medium)
	dismissAll(why string) bool
	share(event.DeviceID)
	replicate(event.DeviceID)
}

type moverNeeds interface {
	ending() error
	record(event.Input)
	executed() (event.Seq, event.Step)
	act()
	report(Event)
	noteMedium(event.Medium)
	dismissAll(why string) bool
	share(event.DeviceID)
	replicate(event.DeviceID)
}

type resyncerNeeds interface {
	turnTime() ft.Time
	clock() ft.Time
	refreshTime()
	isIdle() bool
	report(Event)
	session() uint64
	cloneLine() *line
	giveUpBackup(why string)
	fault(event.DeviceID) string
}

type pairerNeeds interface {
	turnTime() ft.Time
	guestID(uint64) uint64
	session() uint64
	lineOf(*ft.Follower) *line
	readyBackups() (backups []*ft.Follower, ready bool)
}

type verifierNeeds interface {
	turnTime() ft.Time
	executed() (event.Seq, event.Step)
	report(Event)
	lineOf(*ft.Follower) *line
	copyNames([]*ft.Follower) []string
	fault(event.DeviceID) string
	archiveRepair(event.DiskRequest)
}

// turnTime is when the current turn began.
func (r *leader) turnTime() ft.Time { return r.now }

// refreshTime moves that time on after slow work.
func (r *leader) refreshTime() { r.now = r.clock() }

// ending says why the replica has ended, or returns nil while it runs.
func (r *leader) ending() error { return r.done }

func (r *leader) isIdle() bool { return r.idle }

func (r *leader) cloneLine() *line { return r.cloning }

func (r *leader) executed() (event.Seq, event.Step) { return r.engine.Executed() }

func (r *leader) markLog() { r.engine.mark() }
