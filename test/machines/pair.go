// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"os"
	"time"

	"tandem/internal/core/ft"
	"tandem/internal/core/world"
	"tandem/internal/host/control"
	"tandem/internal/machine/event"
)

// This file is the protocol of a pair, as far as a daemon can see it. Package sim tests the real one.

const (
	cloneTime = 3 * time.Second
	hungTimes = 4 // as in package ft
)

func (r *Replica) isConnected() bool {
	return r.Peer != nil && r.Peer.runs() && r.Peer.Peer == r && r.Machine.Reaches(r.Peer.Machine)
}

func (r *Replica) step() {
	switch silence := time.Since(r.heard); {
	case !r.runs() || r.stalls():
	case r.handing && r.Peer.State == control.Claiming && time.Since(r.Peer.since) < Tick+r.timers.Timeout: // its backup claims first
	case r.Peer == nil:
		r.dial()
	case !r.Machine.Reaches(r.Peer.Machine):
		if silence >= r.timers.Timeout {
			r.lose()
		}
	case !r.isConnected(), r.Peer.stalls() && r.State != control.Syncing && r.State != control.Receiving && silence >= hungTimes*r.timers.Timeout:
		r.lose()
	case r.Peer.stalls():
	case r.Peer.handing:
		r.takeOver(ft.HandedOver)
	case r.State == control.Syncing && time.Since(r.since) >= cloneTime:
		r.activate()
	default:
		r.heard = time.Now()
		if r.Primary {
			r.Peer.timers.Timeout = r.timers.Timeout
		}
	}
}

// dial connects a new backup to its primary.
func (r *Replica) dial() {
	for _, p := range r.Machine.cluster.Replicas() {
		if r.State == control.Receiving && p.State == control.Solo && p.VM == r.VM && p.flag("listen") == r.flag("dial") && r.Machine.Reaches(p.Machine) {
			r.Peer, r.heard, r.epoch = p, time.Now(), p.epoch
			p.Peer, p.heard = r, time.Now()
			r.check(r.disks().MarkIncomplete(r.VM))
			r.store()
			r.check(os.Truncate(r.disk(), 1<<20))
			p.change(control.Syncing, control.Record{})
		}
	}
}

func (r *Replica) activate() {
	r.change(control.Protected, control.Record{})
	r.Peer.change(control.Replaying, control.Record{})
	r.Share()
	r.Peer.mark(r.epoch, r.Token)
}

func (r *Replica) mark(epoch uint64, owner string) {
	r.check(r.disks().MarkCurrent(r.VM, world.DiskClaim{Epoch: event.Epoch(epoch), Owner: owner}))
}

// lose gives up a copy's peer.
func (r *Replica) lose() {
	if r.Peer.runs() || !r.Machine.Reaches(r.Peer.Machine) {
		r.timers.Timeouts++
	}
	switch r.State {
	case control.Receiving:
		r.end(control.Result{End: control.EndHalted, Why: "the primary was lost during the clone"})
	case control.Replaying:
		r.takeOver(ft.PrimaryLost)
	default:
		r.continueAlone(ft.BackupLost)
	}
}

func (r *Replica) continueAlone(cause ft.Cause) {
	if r.Peer, r.handing = nil, false; r.State == control.Syncing {
		r.change(control.Solo, control.Record{Cause: cause})
		return
	}
	r.change(control.Claiming, control.Record{Cause: cause})
	r.claim(func() { r.change(control.Solo, r.pause(cause)) })
}

func (r *Replica) takeOver(cause ft.Cause) {
	r.Peer = nil
	r.change(control.Claiming, control.Record{Cause: cause})
	r.claim(func() {
		r.change(control.Live, r.pause(cause))
		r.Primary, r.State = true, control.Solo
	})
}

func (r *Replica) pause(cause ft.Cause) control.Record {
	if cause == ft.LetGo {
		return control.Record{Cause: cause}
	}
	return control.Record{Cause: cause, PauseMillis: 1 + time.Since(r.heard).Milliseconds()}
}

// claim asks for the next epoch until there is an answer. A copy that loses ends.
func (r *Replica) claim(won func()) {
	next := r.epoch + 1
	r.mark(next, r.Token)
	go func() {
		for pause := 10 * time.Millisecond; r.runs(); pause = min(2*pause, time.Second) {
			time.Sleep(pause)
			wins, _, err := r.arbiter.Claim(event.Epoch(next), r.Token, next)
			if err != nil {
				continue
			}
			r.Machine.cluster.locked(func() {
				if r.epoch = next; r.runs() && wins {
					won()
				} else if r.runs() {
					r.end(control.Result{End: control.EndHalted, Why: "the other copy has won the claim"})
				}
			})
			return
		}
	}()
}
