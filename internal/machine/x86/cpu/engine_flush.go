// SPDX-License-Identifier: Apache-2.0

package cpu

// A trace is translated when its code has run twice. It follows the branches as they went then, and lies
// among everything else that ran at that time, much of which never runs again. So once a guest has settled
// into a steady workload, the cache is flushed. The code that is still hot is translated again, with the current
// branch directions and close together.
//
// A flush also drops the code that runs only now and then, such as that of a periodic job. When that code is
// translated again, it looks like a new workload. So the pause between two flushes doubles each time.

// flushPolicy decides when to flush. Its counts are those of core.Translated.
type flushPolicy struct {
	steps, insts uint64 // the steps and translated instructions at the last check
	atLastFlush  uint64 // the translated instructions at the last flush
	threshold    uint64 // the count of translated instructions from which a flush pays again, or 0 if not known yet
	pause        uint64 // the steps between the last flush that was due and the next one, at least
	notBefore    uint64 // the steps at which that pause ends

	ended      int // the programs that have ended since the last check
	steadiness int // from 0 to fullySteady
}

const (
	flushCheckSteps = 1 << 29 // the steps between two checks: about half a second
	calmInsts       = 1 << 14 // a guest has little new code if fewer instructions were translated between two checks
	minFlushInsts   = 1 << 17 // the fewest stale instructions that make a flush worthwhile

	// A flush takes seconds to pay, so one program that computes for a moment must not cause it. A boot, a script or an upgrade runs
	// one program after the other, and uses much of the kernel. That must go on for longer still, as in a forking server.
	fewPrograms = 4
	quietWeight = 4 // of a check by which few programs have ended; others weigh 1
	fullySteady = 16

	firstFlushPause = 16 * flushCheckSteps
	maxFlushPause   = 2048 * flushCheckSteps
)

// noteSteadiness begins a check. New code does not undo all earlier checks, because a guest's own JIT keeps making some.
func (r *flushPolicy) noteSteadiness(insts uint64) {
	switch {
	case insts-r.insts >= calmInsts:
		r.steadiness /= 2
	case r.ended > fewPrograms:
		r.steadiness++
	default:
		r.steadiness += quietWeight
	}
	r.steadiness, r.ended = min(r.steadiness, fullySteady), 0
}

// isCalm reports whether few instructions were translated since the last check, by a workload that is likely to last.
func (r *flushPolicy) isCalm() bool { return r.steadiness == fullySteady }

// due makes a check, and reports whether to flush now. It takes the total steps and translated instructions so
// far.
func (r *flushPolicy) due(steps, insts uint64) bool {
	r.steps, r.insts = steps, insts
	switch {
	case !r.isCalm():
		return false
	case r.threshold == 0: // the hot code is translated again by now; allow as much again before the next flush
		r.threshold = insts + (insts - r.atLastFlush) + minFlushInsts
		return false
	case insts < r.threshold, steps < r.notBefore:
		return false
	}
	r.pause = min(max(2*r.pause, firstFlushPause), maxFlushPause)
	r.notBefore = steps + r.pause
	return true
}

// begin is called when the cache is flushed.
func (r *flushPolicy) begin(insts uint64) { r.atLastFlush, r.threshold = insts, 0 }

// expectWorkload says that the code which is translated next is not that of a steady workload yet.
func (r *flushPolicy) expectWorkload(insts uint64) { r.threshold = insts + minFlushInsts }

// followWorkload is called before each run. Once the guest has settled, it has the kernel translated again if
// that is worth a try, and otherwise flushes the cache if that is due.
func (e *engine) followWorkload() {
	stats, r := &e.jit.Stats, &e.flush
	if stats.Steps-r.steps < flushCheckSteps {
		return
	}
	r.noteSteadiness(stats.Insts)
	e.considerTrials(r.isCalm(), stats.Steps-r.steps)
	if r.due(stats.Steps, stats.Insts) && !e.settled.retranslate {
		e.flushCode()
	}
}

// makeRoom is called before each translation.
func (e *engine) makeRoom() {
	if e.jit.Full() {
		e.flushCode()
	}
}
