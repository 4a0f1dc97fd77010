// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"context"
	"fmt"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// Mover runs the tasks that move a copy of a VM. Such a task writes its order into VM.Move, which the planners of all releases
// read, and follows the order until the primary's host has ended it.
type Mover struct {
	planner *Planner
	tasks   *tasks.Runner
}

// NewMover connects a Mover to the parts that it uses.
func NewMover(pl *Planner, rn *tasks.Runner) *Mover {
	rn.Register(client.TaskMove, tasks.Kind{Role: client.Operate, Portable: true, New: func() tasks.Work { return &moving{records: pl.records} }})
	return &Mover{pl, rn}
}

// Move begins a move, which replaces an earlier one.
func (mv *Mover) Move(ctx context.Context, name string, q client.MoveRequest) (v registry.VM, err error) {
	rc := mv.planner.records
	w := &moving{rc, name, client.Move{Role: q.Role, To: q.To, From: q.From, Since: time.Now().Unix()}}
	accept := func(ctx context.Context, r *tasks.Run) error {
		c, s, now, err := rc.LoadVM(ctx, name)
		v = now
		if err == nil {
			err = mv.planner.checkMove(s, v, q)
		}
		if need := spaceForMove(s, v, q.To); err == nil && need > 0 {
			err = r.Reserve(ctx, registry.Need{Host: q.To, Disks: need})
		}
		if err != nil {
			return err
		}
		v.Revision, v.Move = v.Revision+1, &w.Move
		if err := c.SaveVM(ctx, s, v); err != nil {
			return err
		}
		r.EndWith(v)
		rc.RecordRequestFor(ctx, c, name, client.Event{Cause: records.CauseMove, Text: "move the " + q.Role + " to " + q.To})
		return nil
	}
	_, err = mv.tasks.Begin(ctx, tasks.Request{Kind: client.TaskMove, VM: name, Text: fmt.Sprintf("move the %s of %s to %s", q.Role, name, q.To),
		Locks: registry.Locks{Reads: name}, Work: w, Accept: accept})
	return v, err
}

// spaceForMove returns the bytes that a VM's replicated disks will take on a host. The planner itself accounts for memory.
func spaceForMove(s *registry.Snapshot, v registry.VM, to string) uint64 {
	used := func(host string) uint64 { return s.Storage[host].VMs[v.Name].Used(v.Spec.ReplicatedDisks()) }
	if s.Copies[v.Name][to].Alive {
		return 0
	}
	return max(used(s.Claims[v.Name].Node), used(to)) - used(to)
}

type moving struct {
	records *records.Records

	VM   string      `json:"vm"`
	Move client.Move `json:"move"`
}

// ordered reports whether the VM's order is this one, or a repetition of it.
func (w *moving) ordered(v registry.VM) bool {
	return v.Move != nil && v.Move.Role == w.Move.Role && v.Move.To == w.Move.To && v.Move.Since >= w.Move.Since
}

func (w *moving) Phases() []tasks.Phase {
	return []tasks.Phase{{Name: "move", Doing: "moving to " + w.Move.To, Do: w.follow}}
}

func (w *moving) follow(ctx context.Context, r *tasks.Run) error {
	return r.Follow(ctx, func(s *registry.Snapshot) (bool, error) {
		v, exists := s.VM(w.VM)
		overdue := time.Since(time.Unix(w.Move.Since, 0)) > moveTime
		host := s.Claims[w.VM].Node
		switch _, up := s.Alive[host]; {
		case !exists || v.Deleted:
			return false, tasks.Cancelled(w.VM + " was deleted meanwhile")
		case !w.ordered(v):
			return false, tasks.Cancelled("this move was replaced by a newer one")
		case v.Move.Over != "":
			return false, api.Refuse("%s stays where it is: %s", w.VM, v.Move.Over)
		case !v.Move.Done && !up && (!v.Power || overdue):
			return false, api.Refuse("%s stays where it is: its host %s is down", w.VM, host)
		}
		r.Progress(cloneProgress(s.Copies[w.VM][host], uint64(s.States[w.VM].Memory)))
		return v.Move.Done, nil
	})
}

// cloneProgress is how much of its disks and its memory a primary has sent to a new backup.
func cloneProgress(c registry.Copy, memory uint64) client.Progress {
	return client.Progress{Done: c.Resynced + memory*uint64(c.Progress)/1000, Total: c.Resynced + c.ResyncLeft + memory}
}

// handoverTime is how long a handover that was ordered just before a cancellation may take to appear in the records.
const handoverTime = 2 * time.Second

// Undo withdraws the order. The planner then stops the copy that is one too many.
func (w *moving) Undo(ctx context.Context, r *tasks.Run) error {
	for {
		c, s, v, err := w.records.LoadVM(ctx, w.VM)
		if client.Missing(err) || err == nil && (v.Deleted || !w.ordered(v)) {
			return nil
		}
		if err != nil {
			return err
		}
		switch in := observe.InstanceOf(s, v); {
		case v.Move.Done:
			return tasks.ErrTooLate
		case !v.Move.Ended() && r.Task().Step == "" && r.Task().CancelledBy == "":
			return tasks.ErrTooLate // The daemon stopped just after it had stored the order, and the primary's host may be acting on it.
		case !v.Move.Ended():
			v.Move.Over = r.Task().Error
		case r.Task().CancelledBy != "" && observe.Roles[w.Move.Role] == cluster.PrimaryRole && in.Primary.Host == w.Move.To:
			v.Move.Over, v.Move.Done = "", true
		default:
			return nil
		}
		v.Revision++
		if err := c.SaveVM(ctx, s, v); err != nil {
			return err
		}
		time.Sleep(handoverTime)
	}
}
