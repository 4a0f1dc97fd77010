// SPDX-License-Identifier: Apache-2.0

// Package converge brings a running VM and its definition together. It is pure, like the planner.
//
//	request ─► the change is stored ─► Next ─► Order ─► Next ─► Commit: the Spec has it
//	           in the VM's record       ▲        │       ├────► Undo:   the command fails
//	                                    └─ Wait ─┘       └────► Offline, and then one of these
//
// One daemon at a time does what Next says (package hardware). It keeps nothing but what the present primary has answered,
// so it can die at any step. It ends a change only if neither the VM's record nor its claim has changed since it looked.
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
	Busy    bool // it is in the middle of an operation, which an earlier daemon may have ordered
	Has     bool // its machine has the change
	Logged  bool // and so does every backup that could take over
	Refused bool // this primary has refused the order, before it was asked the rest

	Holders []string // the tokens of the backups that had all of a detached disk
}

// Step is what to do next about a change.
type Step uint8

// The steps.
const (
	Wait    Step = iota
	Order        // the primary to make the change
	Offline      // make the change without a primary; then commit it, or undo it if that is refused
	Commit       // put it into the Spec
	Undo         // give it up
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
