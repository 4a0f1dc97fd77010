// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"errors"
	"fmt"
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
	"tandem/internal/machine/event"
)

// # Why are stalls added up, instead of having a timeout?
//
// A disk that stalls for 4 s again and again never reaches a timeout of 5 s, and yet takes nearly all of the clients'
// time. A leaky bucket catches both a hang and such stalls, and forgives a busy disk that is slow less than half of the
// time.
//
// # Why is a VM paused when an NVMe or SATA disk is slow, but not when a virtio disk is?
//
// A guest that keeps running can still serve what it has in memory, so waiting inside the guest is better where it
// works. It does not work with drivers that time out, and no register of these devices asks a driver for more time. The
// limit of 8 s is well below Linux's 30 s, and long enough that a store's restart or a slow flush does not usually stop
// the whole guest.

// A host may be alive and still keep the VM from its clients. The primary watches for that:
//
//	a backup holds the VM back for half of Config.HangTimeout       the backup is dropped
//	a tracked disk holds it back for all of it, and the backups'    the VM fails over
//	disks have done the same requests
//	any other disk hangs for that long                              DiskTrouble says so
//
// Each side is blamed only for the time in which the other has done its part, so nothing moves if all
// hosts are equally slow.

const (
	// watchEvery is the time between two looks for stalls.
	watchEvery = 20 * ft.Millisecond
	// starvedShare is the mean CPU share, in thousandths, below which a guest counts as waiting for its backup.
	// Above it the backup is only slow, and the guest is slowed down to its speed (paper §3.2).
	starvedShare = 100
)

// Stall is the way in which a backup holds its primary back.
type Stall string

const (
	StallChannel Stall = "it does not acknowledge the log in time: check that host's load, and the network to it and its MTU"
	StallHost    Stall = "its host is too slow, or its disk hangs: check that host's CPU load, memory and drives"
)

// Laggard is a backup that was dropped because it held the primary back.
type Laggard struct {
	Name string // empty: there was none
	Why  Stall
}

// stalls is what a primary has seen of them.
type stalls struct {
	due     ft.Time
	backups []*backupWatch
	disks   [event.MaxSlots]diskWatch
	dropped Laggard
}

type backupWatch struct {
	strain
	follower *ft.Follower
	share    ft.Time // the guest's CPU share that it allows, in millionths, as a mean over about a second
	starved  ft.Time // since when that has been below starvedShare
	stopped  ft.Time // since when the guest has been paused for it
	since    ft.Time // of the present wait
}

// diskWatch follows the oldest request that a disk is working on.
type diskWatch struct {
	strain
	id     uint64 // 0: there is none
	since  ft.Time
	output event.OutputID // the last one at that time
}

// Laggard returns the last backup that this copy has dropped because it held the VM back.
func (r *Replica) Laggard() Laggard { return r.primary().stalls.dropped }

// watchStalls looks at the backups and the disks if that is due, and returns when it must do so again.
func (r *primary) watchStalls() (due ft.Time) {
	if r.now >= r.stalls.due && r.done == nil {
		r.stalls.due = r.now + watchEvery
		r.watchBackups()
		r.watchDisks()
	}
	if len(r.held) > 0 || r.ft.Wait() != "" || slices.ContainsFunc(r.stalls.disks[:], func(d diskWatch) bool { return d.id != 0 }) || len(r.gate.flushes) > 0 {
		return r.stalls.due
	}
	return ft.Never
}

func (r *primary) watchBackups() {
	s := &r.stalls
	s.backups = slices.DeleteFunc(s.backups, func(w *backupWatch) bool { return !isBackup(w.follower) })
	for _, f := range r.ft.Followers() {
		if isBackup(f) && !slices.ContainsFunc(s.backups, func(w *backupWatch) bool { return w.follower == f }) {
			s.backups = append(s.backups, &backupWatch{follower: f, share: 1000 * ft.FullShare, starved: notWaiting, stopped: notWaiting, since: notWaiting})
		}
	}
	for _, w := range s.backups {
		w.since = r.waitingFor(w)
		if w.observe(r.now, w.since, shortWait) < r.cfg.HangTimeout/2 || r.ft.Leaving() {
			continue
		}
		why := StallHost
		st := w.follower.Status()
		idle := st.Backup.Executed >= st.Acked || r.m.Config().Checkpoints && st.Backup.Executed >= r.ft.Logged() // it can't apply a part of a checkpoint
		if st.Acked < st.Sent && idle {
			why = StallChannel
		}
		s.dropped = Laggard{w.follower.Peer().Name, why}
		r.report(Event{Kind: report.BackupDropped, Text: "a backup is dropped because it holds the VM back: " + string(why)})
		w.follower.Drop(r.now, string(why))
		r.act()
	}
}

func isBackup(f *ft.Follower) bool {
	return !f.Peer().Passive && (f.State() == ft.Protected || f.State() == ft.Syncing)
}

// waitingFor returns since when the guest, an output or a flush has been waiting for a backup.
func (r *primary) waitingFor(w *backupWatch) ft.Time {
	st := w.follower.Status()
	share := ft.Time(st.Share)
	if w.follower.Stops() {
		share = 0
	} else if r.idle {
		share = ft.FullShare
	}
	w.share += (1000*share - w.share) * min(r.now-w.seen, longWait) / ft.Second
	w.starved, w.stopped = lasting(w.starved, w.share < 1000*starvedShare, r.now), lasting(w.stopped, share == 0, r.now)
	since := w.starved
	if w.stopped <= r.now-longWait { // shorter pauses are how a slow backup keeps up
		since = min(since, w.stopped)
	}
	if w.follower.Delays() && len(r.held) > 0 {
		since = min(since, r.held[0].since+r.engine.Patience())
	} else if end := w.follower.LeaseEnd(); end <= r.now && len(r.held) > 0 { // the request for an echo may queue behind much log
		since = min(since, max(r.held[0].since, end))
	}
	for _, f := range r.gate.flushes {
		paced := !r.ft.AwaitsFlushes() && r.now-f.doneAt < longWait // short waits are how a new backup catches up
		if f.done && f.output > st.Backup.Disk && !paced {
			since = min(since, f.doneAt+r.engine.Patience())
		}
	}
	return since
}

// lasting returns since when something has held without a break.
func lasting(since ft.Time, holds bool, now ft.Time) ft.Time {
	if holds {
		return min(since, now)
	}
	return notWaiting
}

func (r *primary) watchDisks() {
	var oldest [len(r.stalls.disks)]event.DiskRequest
	if r.ft.Wait() == "" && !r.failures.stopped && len(r.damage.withheld) == 0 { // otherwise completions are not taken
		for _, q := range slices.Backward(r.m.PendingDisk()) {
			if r.inHand(q) && !r.gate.awaitsBackup(q) {
				oldest[q.Device] = q
			}
		}
	}
	for slot, q := range oldest {
		w := &r.stalls.disks[slot]
		if w.id != q.ID {
			w.id, w.since, w.output = q.ID, r.now, r.m.LastOutput()
		}
		if r.tracked[slot].disk == nil {
			continue
		}
		since := notWaiting
		if w.id != 0 && r.ft.State() == ft.Protected && r.ft.Status().Backup.Disk >= w.output {
			since = w.since
		}
		least := longWait
		if q.Op == event.DiskRead { // no backup has shown that it would be faster
			least = r.cfg.HangTimeout
		}
		if w.observe(r.now, since, least) >= r.cfg.HangTimeout {
			_ = r.yield(fmt.Sprintf("this host's copy of disk %d hangs", slot)) // if it is refused, the next look tries again
		}
	}
}

// awaitsBackup reports whether a request is a flush that this host's disk has done.
func (g *gate) awaitsBackup(q event.DiskRequest) bool {
	return slices.ContainsFunc(g.flushes, func(f flush) bool { return f.done && f.device == q.Device && f.id == q.ID })
}

// hungDisk describes a disk that has not answered a request within the limit; it is empty if there is none.
func (r *primary) hungDisk() SlotTrouble {
	for slot, w := range r.stalls.disks {
		if w.id != 0 && r.now-w.since >= r.cfg.HangTimeout {
			text := fmt.Sprintf("the disk in slot %d has not answered for more than %d s: check the drives or the store that hold it", slot, r.cfg.HangTimeout/ft.Second)
			if r.diskWaits.paused != "" {
				text += "; the VM is paused meanwhile"
			}
			return SlotTrouble{Slot: slot, Text: text}
		}
	}
	return SlotTrouble{}
}

// Yield ends this copy at once, so that a backup takes over: this host can't serve the VM's clients.
// Unlike Switch it waits for no disk and no network.
func (r *Replica) Yield(why string) error {
	p, err := r.protected()
	if err != nil {
		return err
	}
	return p.yield(why)
}

func (r *primary) yield(why string) error {
	stalling := func(w *backupWatch) bool { return w.since != notWaiting && r.now-w.since >= longWait }
	if !r.ft.Steady() || r.ft.Leaving() || slices.ContainsFunc(r.stalls.backups, stalling) {
		return refused("the backup is not ready to take over at once: try again in a moment")
	}
	r.fail(errors.New(why + "; the VM moves to the backup's host"))
	r.act()
	return nil
}
