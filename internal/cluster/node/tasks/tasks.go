// SPDX-License-Identifier: Apache-2.0

// Package tasks runs the cluster's long work, so that it can be watched and cancelled, and survives a crash.
//
//	request ─► Begin ─► phase ─► phase ─► a phase that commits ─► … ─► done
//	             │        └─ error, cancellation ─┴─ error ─► Undo ──► failed, cancelled
//	          refused
//
// A task is a record in etcd (registry.Task), which is written before anything else is changed. It names the host that does the
// work and the phase that is due. The parts of the daemon register the kinds of task.
//
// The rule: a host enters a phase only by a compare-and-swap of the record. A cancellation and a takeover by another host change
// the same record, so neither can be missed at the start of a phase. In particular, a task either is cancelled or commits, but
// not both. A host may still be in the middle of a phase when another host takes over, so a phase that writes a VM's data must
// also fence older attempts, as package disks does with epochs. After a rollback of the records, a task is dropped without being
// undone, because it may have ended long ago.
//
// # Why does a task repeat its phase after a crash?
//
// A phase that can be repeated needs no journal of its own, and one test can interrupt all of them. A restore commits
// when it stops the VM, because the guest's memory is lost then; all that needs space on the host comes before that. A
// move, and the copying of a VM's disks, also mark the VM's record, because the planner reads no tasks.
//
// # Why is a conflicting task refused, and not queued?
//
// A restore that starts an hour after it was asked for destroys data that its operator never saw. For the same reason,
// a task whose daemon was away for ten minutes is undone if that is still possible.
package tasks

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/records"
)

// Work is what one task does. Its exported fields are kept in the task's record as JSON, at the end of each phase and by Run.Save.
type Work interface {
	// Phases returns the same phases each time.
	Phases() []Phase
	// Undo takes back whatever part of the work has been done. It may be repeated, also on another host.
	// It is tried again until it succeeds, returns ErrTooLate, or is refused with a client.Failure.
	Undo(ctx context.Context, r *Run) error
}

// Phase is a step of a Work. After a crash it begins again, so it must cope with what it has already done.
type Phase struct {
	Name  string
	Doing string // a description for users
	Do    func(ctx context.Context, r *Run) error
	// Commits says that the task cannot be cancelled from this phase on.
	Commits bool
}

// Kind describes the tasks of one kind.
type Kind struct {
	Role client.Role // the role that is needed to begin or cancel such a task
	New  func() Work // returns the value into which a task's record is decoded
	// Portable says that the task keeps no files on its host, so another host continues it if that host is down.
	Portable bool
	// Expires says that a Portable task is given up after a long interruption, or after many, as all other tasks are.
	Expires bool
}

// ErrTooLate is returned by Undo if the work has gone too far to be cancelled. The task then continues.
var ErrTooLate = errors.New("it is too late to cancel the task")

// Cancelled is an error that ends a task as cancelled instead of failed.
type Cancelled string

func (c Cancelled) Error() string { return string(c) }

// Runner runs the tasks of one host.
type Runner struct {
	local   *local.Host
	records *records.Records
	Room    *Room
	kinds   map[client.TaskKind]Kind
	runs    sync.Map // *Run by ID
	swept   sync.Once
	started time.Time
}

// NewRunner connects a Runner to the parts that it uses.
func NewRunner(lh *local.Host, rc *records.Records, ps *peers.Peers) *Runner {
	rn := &Runner{local: lh, records: rc, Room: &Room{local: lh, records: rc, peers: ps}, kinds: map[client.TaskKind]Kind{}, started: time.Now()}
	for kind, role := range attendedKinds {
		rn.Register(kind, Kind{Role: role, New: func() Work { return &attended{} }})
	}
	return rn
}

// Register adds a kind, before the daemon runs.
func (rn *Runner) Register(name client.TaskKind, k Kind) { rn.kinds[name] = k }

// Kinds lists the kinds that are registered.
func (rn *Runner) Kinds() []client.TaskKind { return slices.Sorted(maps.Keys(rn.kinds)) }
