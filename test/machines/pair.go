// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"errors"
	"os"
	"slices"
	"time"

	"tandem/internal/core/ft"
	"tandem/internal/core/world"
	"tandem/internal/host/control"
	"tandem/internal/machine/event"
)

// This file is the protocol of a primary and its backups, as far as a daemon can see it. Package sim tests the real one.

const (
	cloneTime   = 3 * time.Second
	hungTimes   = 4 // as in package ft
	rejoinTimes = 2
)

// follower is what a primary knows of one backup.
type follower struct {
	*Replica
	state string    // Syncing, Protected, Rejoining, or Claiming while it is being dropped
	heard time.Time // by the primary
	began time.Time // its clone
}

// Backup returns the first backup of a primary, or nil.
func (r *Replica) Backup() *Replica {
	if len(r.followers) == 0 {
		return nil
	}
	return r.followers[0].Replica
}

// peers lists the copies that a copy has a channel to.
func (r *Replica) peers() (list []*Replica) {
	if r.leader != nil {
		list = append(list, r.leader)
	}
	for _, f := range r.followers {
		list = append(list, f.Replica)
	}
	return list
}

func (r *Replica) reaches(f *follower) bool {
	return f.runs() && f.leader == r && r.Machine.Reaches(f.Machine)
}

func (r *Replica) followerOf(b *Replica) *follower {
	if at := slices.IndexFunc(r.followers, func(f *follower) bool { return f.Replica == b }); at >= 0 {
		return r.followers[at]
	}
	return nil
}

func (r *Replica) step() {
	switch {
	case !r.runs() || r.stalls() || r.isFencedOut() || r.State == control.Claiming:
	case r.Primary:
		r.lead()
	case r.leader != nil:
		r.follow()
	case r.State == control.Receiving:
		r.dial()
	}
}

// hasLost reports whether a copy gives up a peer that it has last heard at some time.
func (r *Replica) hasLost(peer *Replica, heard time.Time, connected, activated bool) (lost bool) {
	reached := r.Machine.Reaches(peer.Machine)
	switch silence := time.Since(heard); {
	case !reached:
		lost = silence >= r.timers.Timeout
	case !connected:
		lost = true
	default:
		lost = peer.stalls() && activated && silence >= hungTimes*r.timers.Timeout
	}
	if lost && (peer.runs() || !reached) {
		r.timers.Timeouts++
	}
	return lost
}

func (r *Replica) lead() {
	if to := r.handing; to != nil && to.State == control.Claiming && time.Since(to.since) < Tick+r.timers.Timeout {
		return // its backup claims first
	}
	for _, f := range r.followers {
		switch awaited := f.state == control.Rejoining; {
		case awaited && !r.reaches(f) && time.Since(f.heard) < rejoinTimes*r.timers.Timeout:
		case r.hasLost(f.Replica, f.heard, r.reaches(f), f.state != control.Syncing):
			r.drop(f, ft.BackupLost)
			return
		case !r.reaches(f) || f.stalls():
		case awaited, f.state == control.Syncing && time.Since(f.began) >= cloneTime:
			r.activate(f)
		default:
			f.heard, f.timers.Timeout = time.Now(), r.timers.Timeout
		}
	}
}

func (r *Replica) follow() {
	p := r.leader
	awaitsWinner := p.State == control.Claiming && !p.Primary
	connected := p.runs() && (p.followerOf(r) != nil || awaitsWinner)
	switch lost := r.hasLost(p, r.heard, connected, r.State != control.Receiving); {
	case lost && r.State == control.Receiving:
		r.end(control.Result{End: control.EndHalted, Why: "the primary was lost during the clone"})
	case lost:
		r.takeOver(ft.PrimaryLost)
	case !r.Machine.Reaches(p.Machine) || p.stalls():
	case p.handing != nil && p.handing.Replica == r:
		r.takeOver(ft.HandedOver)
	default:
		r.heard, r.others = time.Now(), slices.DeleteFunc(p.activated(), func(b *Replica) bool { return b == r })
	}
}

// activated lists the backups that could take over.
func (r *Replica) activated() (list []*Replica) {
	for _, f := range r.followers {
		if f.state == control.Protected || f.state == control.Rejoining {
			list = append(list, f.Replica)
		}
	}
	return list
}

// settle enters the state that follows from a primary's backups.
func (r *Replica) settle(e control.Record) {
	state := control.Solo
	switch {
	case len(r.activated()) > 0:
		state = control.Protected
	case len(r.followers) > 0:
		state = control.Syncing
	}
	if state != r.State {
		r.change(state, e)
	}
}

// dial connects a new backup to its primary.
func (r *Replica) dial() {
	for _, p := range r.Machine.cluster.Replicas() {
		isSteady := p.State == control.Protected && len(p.activated()) == len(p.followers) && p.Serves()
		admits := p.State == control.Solo || isSteady && slices.Contains(r.args, "--additional")
		if admits && p.VM == r.VM && p.flag("listen") == r.flag("dial") && r.Machine.Reaches(p.Machine) {
			r.leader, r.heard, r.epoch = p, time.Now(), p.epoch
			p.followers = append(p.followers, &follower{r, control.Syncing, time.Now(), time.Now()})
			if r.hasOwnDisk() {
				r.check(r.disks().MarkIncomplete(r.VM))
				r.store()
				r.check(os.Truncate(r.disk(), diskSize))
			}
			p.settle(control.Record{})
			return
		}
	}
}

func (r *Replica) activate(f *follower) {
	f.state, f.heard, f.epoch = control.Protected, time.Now(), r.epoch
	r.settle(control.Record{})
	if f.State != control.Replaying {
		f.change(control.Replaying, control.Record{})
	}
	r.Share()
	f.mark(r.epoch, r.Token)
}

func (r *Replica) mark(epoch uint64, owner string) {
	if r.hasOwnDisk() {
		r.check(r.disks().MarkCurrent(r.VM, world.DiskClaim{Epoch: event.Epoch(epoch), Owner: owner}))
	}
}

// drop lets a primary continue without a backup. That takes a claim if the backup could take over.
func (r *Replica) drop(f *follower, cause ft.Cause) {
	remove := func() {
		r.followers = slices.DeleteFunc(slices.Clone(r.followers), func(o *follower) bool { return o == f })
	}
	if r.handing = nil; f.state == control.Syncing {
		remove()
		r.settle(control.Record{Cause: cause})
		return
	}
	r.heard = f.heard
	remove()
	r.change(control.Claiming, control.Record{Cause: cause})
	r.claim(r.activated(), func() {
		r.continueInEpoch()
		for _, f := range r.followers {
			if f.state == control.Protected {
				f.state = control.Rejoining // it learns of the epoch
			}
		}
		r.settle(r.pause(cause))
	})
}

func (r *Replica) takeOver(cause ft.Cause) {
	r.leader = nil
	r.change(control.Claiming, control.Record{Cause: cause})
	r.claim(r.others, func() {
		if err := r.openAfterFailover(); errors.Is(err, world.ErrOutdated) {
			r.end(control.Result{End: control.EndHalted, Why: err.Error()})
			return
		} else if err != nil {
			r.change(control.Fencing, control.Record{}) // a real copy tries again and again
			return
		}
		r.change(control.Live, r.pause(cause))
		r.Primary, r.State = true, control.Solo
		for _, b := range r.others {
			r.followers = append(r.followers, &follower{Replica: b, state: control.Rejoining, heard: time.Now()})
		}
		r.settle(control.Record{})
	})
}

func (r *Replica) pause(cause ft.Cause) control.Record {
	if cause == ft.LetGo {
		return control.Record{Cause: cause}
	}
	return control.Record{Cause: cause, PauseMillis: 1 + time.Since(r.heard).Milliseconds()}
}

// claim asks for the next epoch until there is an answer. remaining are the backups that the claim names.
func (r *Replica) claim(remaining []*Replica, won func()) {
	next := r.epoch + 1
	r.mark(next, r.Token)
	var names []string
	for _, b := range remaining {
		names = append(names, b.Token)
	}
	go func() {
		for pause := 10 * time.Millisecond; r.runs(); pause = min(2*pause, time.Second) {
			time.Sleep(pause)
			wins, record, err := r.arbiter.Claim(event.Epoch(next), r.Token, next, names...)
			if err != nil {
				continue
			}
			r.Machine.cluster.locked(func() {
				if r.epoch = next; r.runs() && wins {
					won()
				} else if r.runs() {
					r.outbid(record)
				}
			})
			return
		}
	}()
}

// outbid ends a copy that has lost a claim, unless the winner has named it as a backup.
func (r *Replica) outbid(record world.Record) {
	if r.Primary || !record.Names(r.Token) {
		r.end(control.Result{End: control.EndHalted, Why: "the other copy has won the claim"})
		return
	}
	r.epoch, r.heard = uint64(record.Epoch), time.Now()
	r.others = slices.DeleteFunc(r.others, func(b *Replica) bool { return !record.Names(b.Token) })
	all := r.Machine.cluster.Replicas()
	if at := slices.IndexFunc(all, func(p *Replica) bool { return p.Token == record.Owner }); at >= 0 {
		r.leader = all[at]
		r.change(control.Replaying, control.Record{})
	} else {
		r.takeOver(ft.PrimaryLost)
	}
}
