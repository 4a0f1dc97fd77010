// SPDX-License-Identifier: Apache-2.0

// Package converge decides how to make a change to a VM, so that the running machine and its definition agree. It is pure, like the planner.
//
//	request ─► the change is stored ─► Next ─► Order ─► Next ─► Commit: the Spec has it
//	           in the VM's record       ▲        │       ├────► Undo:   the command fails
//	                                    └─ Wait ─┘       └────► Offline, and then one of these
//
// The rule: a change of a running VM is committed to the Spec only when the primary and every backup that could take over have
// it, so no failover can take back a change that the Spec shows. One daemon at a time does what Next says (package hardware).
// It remembers only what the present primary has answered, so it can die at any step. It commits or undoes a change only if
// neither the VM's record nor its claim has changed since it asked the primary, so the answer of a former primary never counts.
//
// # Why is a pending change kept beside the definition, and not in it?
//
// A change that the guest refuses must be undone, and a VM that starts meanwhile must start with a definition that is
// known to work. Older daemons also act on the definition at once. So the record has the definition and at most one
// pending change, whose disk counts as the VM's from the start.
//
// # Why does attaching, detaching or converting a replicated disk need a new backup?
//
// A disk's mode decides which outputs are external, and therefore which entries the log has. Changing it under a
// running pair would need a new log format. The new backup is ready quickly, because only changed blocks are compared.
package converge

// Run says whether a VM runs.
type Run uint8

// The states of a VM.
const (
	Unsettled Run = iota // it is starting, stopping or failing over, or its primary does not answer
	Running
	Off // no copy runs, and none should
)

// Report is what the primary says about a change. Busy is read before Has.
type Report struct {
	Run     Run
	Busy    bool // the primary is in the middle of an operation, which an earlier daemon may have ordered
	Has     bool // the primary's machine has the change
	Logged  bool // every backup that could take over has the change too
	Refused bool // this primary had already refused the order when the other fields were read

	Holders []string // the tokens of the backups that had all writes to a detached disk
}

// Step is what to do next about a change.
type Step uint8

// The steps.
const (
	Wait    Step = iota
	Order        // order the primary to make the change
	Offline      // make the change without a primary; then commit it, or undo it if that is refused
	Commit       // put the change into the Spec
	Undo         // abandon the change
)

// Next decides what to do about a pending change.
func Next(r Report) Step {
	switch {
	case r.Run == Off:
		return Offline
	case r.Run == Unsettled, r.Busy:
		return Wait
	case r.Has && r.Logged:
		return Commit
	case r.Has: // a failover would still take it away
		return Wait
	case r.Refused:
		return Undo
	}
	return Order
}
