// SPDX-License-Identifier: Apache-2.0

package cpu

// A trace is made when its code has run twice. It goes where the guest went then, and lies among all that ran at that time and
// seldom since. So once a guest does the same again and again, the cache is emptied: what is still at work is translated anew,
// as it goes now, and comes to lie together.

// renewal says when. Its numbers are those of core.Translated.
type renewal struct {
	steps, insts uint64 // when it last looked
	emptied      uint64 // the instructions that were translated until then
	enough       uint64 // from so many on it pays again, 0 until that is known
}

const (
	renewalSteps = 1 << 30 // between two looks, a second or so
	calmInsts    = 1 << 15 // translated between them by a guest that does nothing new
	worthInsts   = 1 << 17 // at least, that a renewal gets rid of
)

// due is asked before something is translated, with the steps and the instructions of all translations so far.
func (r *renewal) due(steps, insts uint64) bool {
	if steps-r.steps < renewalSteps {
		return false
	}
	calm := insts-r.insts < calmInsts
	r.steps, r.insts = steps, insts
	switch {
	case !calm:
		return false
	case r.enough == 0: // what is at work has been translated by now: as much again may come before the next time
		r.enough = insts + (insts - r.emptied) + worthInsts
		return false
	}
	return insts >= r.enough
}

// begin is called when the cache is emptied.
func (r *renewal) begin(insts uint64) { r.emptied, r.enough = insts, 0 }

// settled reports whether the code cache should be emptied. A profiler would take new code for old.
func (e *engine) settled() bool {
	return e.observer == nil && e.renewal.due(e.jit.Stats.Steps, e.jit.Stats.Insts)
}
