// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"tandem/internal/core/checkpoint"
	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
	"tandem/internal/machine/event"
)

// Event is something that people want to know.
type Event struct {
	At    ft.Time
	Kind  report.EventKind
	Text  string
	From  ft.State // of StateChanged
	To    ft.State
	Cause ft.Cause
	Pause ft.Time // of a change that ends the loss of a peer, or a handover: the time since that peer was last heard

	Epoch event.Epoch
	Seq   event.Seq
	Step  event.Step
}

// HaltError is ErrHalted with its reason.
type HaltError struct {
	Cause ft.Cause
	Why   string
}

func (e HaltError) Error() string { return ErrHalted.Error() + ": " + e.Why }
func (e HaltError) Unwrap() error { return ErrHalted }

// Stats counts what went by, for metrics.
type Stats struct {
	LogBytes  uint64 // sent on the channel for the log, with its messages
	Entries   uint64
	Outputs   uint64
	Released  uint64  // external outputs
	Delay     ft.Time // that these were held, in sum
	Failovers uint64
	Ran       ft.Time // that the machine was executed since this copy became the VM
	Traffic   Traffic

	Checkpoints checkpoint.Stats

	Flushes     uint64 // of replicated disks, in which backups take part
	FlushWaits  uint64 // those of them at which the guest waited for a backup
	ReadWaits   uint64 // writes that waited for a read of the backup
	DiskRetries uint64 // requests of a backup that failed at first
	ResyncBytes uint64 // of blocks sent to bring the newest backup's disks up to date
	ResyncDone  uint64 // bytes of those disks that have been compared or sent
	ResyncLeft  uint64 // and that are still to be

	Waits    uint64             // times that the machine of a primary had to wait for the backup
	WaitTime ft.Time            // in sum
	Waited   map[string]ft.Time // by reason
	Slowed   ft.Time            // that it rested so that the backup keeps up, beside that

	Clones     uint64  // sent whole
	ClonePause ft.Time // longest time that the machine stood still for the newest clone: for its state, or as too much was saved
	CloneTime  ft.Time // that it took
	CloneBytes uint64  // of its parts
	CloneRound int     // that it is in
	CloneLeft  int     // pages to be sent, those written since they were sent among them
}

func (r *Replica) report(e Event) {
	e.At = r.now
	if r.m != nil {
		e.Step = r.m.Step()
	}
	if r.cfg.Report != nil {
		r.cfg.Report(e)
	}
}
