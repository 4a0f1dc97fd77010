// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"errors"

	"tandem/internal/core/checkpoint"
	"tandem/internal/core/ft"
	"tandem/internal/core/replay"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// engine runs a live machine and writes its log, by replay (replaying.go) or by checkpoints (checkpoints.go). The rest
// of a replica does not know which.
type engine interface {
	// Executed returns the last entry of the log, and its step.
	Executed() (event.Seq, event.Step)
	// Outputs takes what the machine has emitted and the log knows of.
	Outputs() []event.Output
	// Patience is how long an output may wait without any fault of a backup.
	Patience() ft.Time

	// apply gives the machine an input, and logs it.
	apply(event.Input) error
	// mark logs an entry. A backup that has it goes live in the machine's present state, or in a later one.
	mark()
	// hurry says that the guest waits until the backups have executed the log so far.
	hurry()
	// replays reports that a backup can execute up to any entry, and need not wait for a checkpoint.
	replays() bool
	// tellTime logs what keeps the clocks of the machine and its backups going, if that is due.
	tellTime()
	// turn calls work, which is a turn of the primary. Both return when the next one is due.
	turn(work func() ft.Time) ft.Time
	// run lets the machine execute. In a turn without this call it stands still. Until due there is nothing else to do.
	run(due ft.Time)
	// busy reports that the machine makes progress only if run is called again at once.
	busy() bool
	// follow prepares the log for its readers.
	follow(readers) error
	// seesWrites reports that the machine's RAM learns of all stores, so that a clone may send pages.
	seesWrites() bool
}

// readers is a change among those who read a primary's log.
type readers uint8

const (
	cloneBegins      readers = iota // the machine's memory is about to be copied
	cloneFreezes                    // its state is about to be saved, and the log goes on from there
	cloneEnds                       // whole or not
	backupsInherited                // they have the machine as it is
)

// engineKind is all else that differs between the two engines.
type engineKind struct {
	// start gives a primary's machine its engine. The log has come to entry last.
	start func(p *primary, last event.Seq) error
	// takeOver makes a backup's machine live, where its Replayer has ended.
	takeOver func(p *primary, end func(sink func(event.Entry)) (*replay.Recorder, error)) error

	runsAhead         bool   // a backup may execute beyond the end of the log while it claims the VM
	pausesForSnapshot bool   // a primary must stand still while it saves its own memory
	savesLate         bool   // otherwise it gets pages as they are later, which the next checkpoint corrects
	archiveBuffer     int    // bytes of log that a copy keeps for the archive
	unrecordable      string // why no recorder can follow the log, or ""
}

func kindOf(m *machine.Machine) engineKind {
	if m.Config().Checkpoints {
		return engineKind{start: (*primary).startCheckpoints, takeOver: (*primary).continueCheckpoint, pausesForSnapshot: true, savesLate: true,
			archiveBuffer: 512 << 20, unrecordable: replay.NotOnKVM}
	}
	return engineKind{start: (*primary).startReplaying, takeOver: (*primary).leaveLog, runsAhead: true, archiveBuffer: 64 << 20}
}

func (r *primary) startEngine(last event.Seq) error { return kindOf(r.m).start(r, last) }

func (r *primary) startReplaying(last event.Seq) error {
	r.engine = &replaying{live: r.live, Recorder: replay.NewRecorder(r.m, last, r.m.LastOutput(), r.append)}
	return nil
}

// prepare finds the hardware for this copy's machine, if it has checkpoints.
func (r *Replica) prepare(m *machine.Machine) (err error) {
	switch {
	case !m.Config().Checkpoints:
	case r.cfg.FT.LogBuffer < checkpoint.LogBuffer:
		return errors.New("the VM runs on KVM, and this copy has another engine: start it with --engine kvm")
	case m.Native() == nil:
		r.hardware = checkpoint.Emulate(m, r.cfg.Slice)
	case r.w.Hardware == nil:
		return errors.New("the VM runs on KVM, which this copy does not have")
	default:
		r.hardware, err = r.w.Hardware(m)
	}
	return err
}

// WithCheckpoints returns the Config for a VM that has checkpoints.
func (c Config) WithCheckpoints(when checkpoint.Config) Config {
	c.Checkpoints, c.FT.LogBuffer, c.FT.LongGroups = when, checkpoint.LogBuffer, true
	return c
}

// replayed is the machine as the log's entries act on it.
func replayed(m *machine.Machine) replay.Machine {
	if m.Config().Checkpoints {
		return checkpoint.NewStandby(m)
	}
	return m
}
