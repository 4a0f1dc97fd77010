// SPDX-License-Identifier: Apache-2.0

package replica

import "tandem/internal/machine/event"

// UEFI variables are machine state, so a backup has them as it has everything else. They must also outlive
// both copies, so the primary hands the flash to the world whenever it has changed. That is an output, and
// follows the Output Rule (paper §2.2). The flash may be taken at any step, because firmware is written to
// survive a power cut in the middle of an update.

// variables is the newest flash that the primary has taken from its machine.
type variables struct {
	digest uint64
	epoch  event.Epoch // Storage refuses older epochs, so each epoch hands the flash over again.
	held   []byte      // nil once it is released
	mark   event.Seq   // an entry at the step at which it was taken
}

// holdVariables takes the flash if it has changed. It may log an entry.
func (r *primary) holdVariables() {
	v := &r.variables
	digest, has := r.m.VariablesDigest()
	if !has || v.held != nil || r.w.KeepVariables == nil || r.done != nil || r.ft.Leaving() {
		return
	}
	_, exited := r.m.Exited() // The flash of a machine that has ended is stored by whoever ran the replica.
	epoch := r.ft.Status().Epoch
	if exited || digest == v.digest && epoch == v.epoch {
		return
	}
	r.engine.mark()
	*v = variables{digest: digest, epoch: epoch, held: r.m.Variables()}
	v.mark, _ = r.engine.Executed()
	r.releaseVariables()
}

// releaseVariables hands the held flash to the world once no backup could go on without it.
func (r *primary) releaseVariables() {
	if v := &r.variables; v.held != nil && r.ft.Durable() >= v.mark && r.ft.MayEmit(r.now) {
		r.w.KeepVariables(v.epoch, v.held)
		v.held = nil
	}
}
