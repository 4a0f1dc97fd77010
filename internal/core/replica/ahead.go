// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"tandem/internal/core/ft"
	"tandem/internal/machine/event"
)

// # Why does the backup's guest keep running before the claim is won?
//
// A claim needs a disk write on a quorum of etcd's members, and then fencing. The paper's backup waits for that (§2.3).
// tandem's runs on with its output held and no new input, so the guest loses only the lag, and if the other copy wins,
// nobody has seen what this one did. It pauses after one second, because guest time should not pass while the arbiter
// is unreachable.

// aheadTime is how long a copy runs ahead. Claim and fence take some 10 ms; where the
// arbiter is away for long the guest stands still, as it may not be this one that goes on.
const aheadTime = ft.Second

// ahead is what a backup has done past the end of a lost primary's log, while the arbiter
// is asked and older epochs are fenced. Its guest doesn't wait for that, as a primary's
// doesn't that has lost its backup. Nothing of it is to be seen: outputs are held, disk
// requests are not begun, and no input comes but the time and random bytes. If the claim
// is won it is the VM's past; otherwise this copy halts, and it never was.
type ahead struct {
	*live
	log   []event.Entry // for the ft.Primary that there is not yet
	bytes int           // of outputs
	until ft.Time
}

func newAhead(r *Replica) *ahead {
	a := &ahead{until: r.now + aheadTime}
	a.live = newLive(r, a)
	return a
}

// logged implements owner.
func (a *ahead) logged(e event.Entry) { a.log = append(a.log, e) }

// hasReaders implements owner. Nobody follows a copy that has not won its claim.
func (a *ahead) hasReaders() bool { return false }

// emitted implements owner. A disk request is begun when this copy is live: see reissue.
func (a *ahead) emitted(o event.Output, _ event.Seq) {
	if _, disk := o.Body.(event.DiskRequest); disk {
		return
	}
	a.held = append(a.held, heldOutput{o, a.now})
	a.bytes += outputSize(o.Body)
}

// mayRunAhead reports whether the log has come to its end, and this copy may be the VM.
func (r *backup) mayRunAhead() bool {
	return !r.gone() && r.ft != nil && !r.spoiled && (r.ft.State() == ft.Claiming || r.ft.State() == ft.Fencing) && r.ft.Alone() &&
		kindOf(r.m).runsAhead
}

// runAhead gives the machine a turn past the end of the log.
func (r *backup) runAhead() (next ft.Time) {
	if r.ahead == nil {
		r.ahead = newAhead(r.Replica)
		if err := r.ahead.leaveLog(r.rep.GoLive); err != nil {
			r.fail(err)
			return r.now
		}
	}
	a := r.ahead
	r.beginOperations()
	if r.done != nil || r.now >= a.until || a.bytes >= r.cfg.FT.OutputBuffer {
		return r.deadline()
	}
	if r.now < a.resumeAt {
		return min(a.resumeAt, r.deadline())
	}
	a.wake(a.timerDue())
	a.answerEntropy()
	a.engine.tellTime()
	if r.done == nil && !a.idle {
		a.engine.run(r.deadline())
	}
	if next = r.deadline(); !a.idle {
		return r.now
	}
	return min(next, max(r.pace.wakeAt(r.m), r.now))
}
