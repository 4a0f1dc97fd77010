// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"os/exec"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/disks"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/relay"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/node/vms"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/rewind"
	"tandem/internal/services/archive"
)

// maxReplays is how many replays a host runs at a time.
const maxReplays = 2

// Parts are the parts of the daemon that a Rewinder uses.
type Parts struct {
	Local     *local.Host
	Records   *records.Records
	Tasks     *tasks.Runner
	Table     Replayer
	Snapshots *snapshots.Catalog
	Scheduler *snapshots.Scheduler
	Filler    *disks.Filler
	Verifier  *disks.Verifier
	Creator   *vms.Creator
	Relay     *relay.Relay
	Arrivals  *Arrivals
	Secrets   SecretSetters
}

// Replayer runs the process of a rewind.Job, and knows this host's replicas.
type Replayer interface {
	RunReplay(ctx context.Context, cmd *exec.Cmd, t processes.Replay) error
	ReplicaOf(vm string) (processes.Replica, bool)
}

// Rewinder makes VMs, files and recordings from archives, and rehearses that.
type Rewinder struct {
	Parts
	replays chan struct{} // a semaphore with one value for each running replay
	browsed browsed
	repairs map[string]repairAttempt // by VM
}

// NewRewinder connects a Rewinder to the parts that it uses.
func NewRewinder(p Parts) *Rewinder {
	rw := &Rewinder{Parts: p, replays: make(chan struct{}, maxReplays), repairs: map[string]repairAttempt{}}
	base := reading{rw: rw}
	p.Tasks.Register(client.TaskRewind, tasks.Kind{Role: client.Admin, New: func() tasks.Work { return &rewinding{reading: base, Fill: p.Filler.NewFill()} }})
	p.Tasks.Register(client.TaskGroupRewind, tasks.Kind{Role: client.Admin, Portable: true, Expires: true, New: func() tasks.Work { return &grouping{rw: rw} }})
	p.Tasks.Register(client.TaskArchiveVerify, tasks.Kind{Role: client.Operate, New: func() tasks.Work { return &verifying{reading: base} }})
	p.Tasks.Register(client.TaskArchiveFetch, tasks.Kind{Role: client.Admin, New: func() tasks.Work { return &extracting{reading: base} }})
	p.Tasks.Register(client.TaskPutBack, tasks.Kind{Role: client.Operate, Portable: true, Expires: true, New: func() tasks.Work { return &puttingBack{rw: rw} }})
	return rw
}

// The phases of a task that are also those of a client.ArchiveJob.
const (
	phaseWait   = "wait"
	phaseRead   = "read"
	phaseReplay = "replay"
)

// Job returns the state of a rewind or a verification of a VM's history.
func (rw *Rewinder) Job(ctx context.Context, vm, id string) (client.ArchiveJob, error) {
	t, err := rw.Tasks.Get(ctx, id)
	isJob := t.Kind == client.TaskRewind || t.Kind == client.TaskArchiveVerify
	isJobOfVM := isJob && cmp.Or(t.Of, t.VM) == vm
	if client.Missing(err) || err == nil && !isJobOfVM {
		return client.ArchiveJob{}, api.Failf(http.StatusNotFound, "there is no such job: tandem task list %.80s shows the tasks", vm)
	}
	return jobOf(t), err
}

// jobOf converts a task to the form that the API's routes for archives return.
func jobOf(t client.Task) (j client.ArchiveJob) {
	_ = json.Unmarshal(t.Result, &j) // it may have none yet
	j.ID, j.VM, j.Progress, j.Warnings = t.ID, t.VM, cmp.Or(t.Progress, j.Progress), t.Warnings
	switch t.Phase {
	case "", phaseWait:
		j.Phase = client.JobWaiting
	case phaseRead:
		j.Phase = client.JobReading
	case phaseReplay:
		j.Phase = client.JobReplaying
	default:
		j.Phase = client.JobFilling
	}
	if t.State == client.TaskDone {
		j.Phase = client.JobDone
	} else if t.Over() {
		j.Phase, j.Error = client.JobFailed, t.Error
	}
	return j
}

// reading is the part of a task's work that replays a moment.
type reading struct {
	rw      *Rewinder
	endTurn func()          // lets the next replay begin
	source  source          // once it has been opened
	moment  *archive.Moment // once it has been found

	Of    string        `json:"of"` // the VM whose history it reads
	At    client.Moment `json:"at"`
	Until time.Time     `json:"until,omitzero"` // of a recording
}

func readPhase(do func(context.Context, *tasks.Run) error) tasks.Phase {
	return tasks.Phase{Name: phaseRead, Doing: "reading the base", Do: do}
}

// open opens the history, unless it is open already.
func (w *reading) open(ctx context.Context) error {
	if w.source.History != nil {
		return nil
	}
	_, s, err := w.rw.Records.Load(ctx)
	if err == nil {
		w.source, err = sourceOf(ctx, unsealed(w.rw.Records, s), w.Of, w.At)
	}
	return err
}

// find opens the history and finds the moment, unless that has been done.
func (w *reading) find(ctx context.Context) error {
	if err := w.open(ctx); err != nil || w.moment != nil {
		return err
	}
	m, err := w.source.findMoment(ctx, w.At, w.Until)
	if err == nil {
		w.moment = &m
	}
	return err
}

// logSpace is the space that is reserved for the guest's writes during a replay. Their real size is unknown beforehand.
const logSpace = 16 << 20

// claim reserves the space and memory that any replay needs, in addition to n. n.Host defaults to this host.
func (w *reading) claim(ctx context.Context, r *tasks.Run, n registry.Need) error {
	n.Host = cmp.Or(n.Host, w.rw.Records.Self())
	if w.rw.Local.Witness {
		return api.Refuse("%s is a witness, which runs no guests: ask a server", n.Host)
	}
	n.Snapshots, n.Memory = n.Snapshots+logSpace, n.Memory+w.moment.Base.Images[archive.MemoryImage].Size
	return r.Reserve(ctx, n)
}

// replay waits for its turn, and then calls use with a rewind.Job in the task's directory.
func (w *reading) replay(ctx context.Context, r *tasks.Run, m archive.Moment, use func(*rewind.Job) error) error {
	if len(w.rw.replays) == maxReplays {
		r.Show(ctx, phaseWait, "waiting for other replays")
	}
	select {
	case w.rw.replays <- struct{}{}:
		w.endTurn = sync.OnceFunc(func() { <-w.rw.replays })
		defer w.endTurn()
	case <-ctx.Done():
		return ctx.Err()
	}
	r.Show(ctx, phaseRead, "reading the base")
	if _, err := r.EmptyDir(local.SnapshotsDir); err != nil {
		return err
	}
	return use(w.job(r, m))
}

func (w *reading) job(r *tasks.Run, m archive.Moment) *rewind.Job {
	return &rewind.Job{History: w.source.History, Moment: m, Dir: r.Dir(local.SnapshotsDir),
		Progress: func(done, total uint64) { r.Progress(client.Progress{Done: done, Total: total}) },
		Run: func(ctx context.Context, cmd *exec.Cmd, t rewind.Task) error {
			switch t.Goal {
			case rewind.ForLook:
			case rewind.ForFiles: // Serving files may last for hours, and runs no guest.
				w.endTurn()
				r.Release()
				r.Show(ctx, phaseReplay, "reading the files")
			default:
				r.Show(ctx, phaseReplay, "replaying the log")
			}
			return w.rw.Table.RunReplay(ctx, cmd, processes.Replay{Task: t.JSON(), Memory: t.Memory, KVM: t.KVM})
		}}
}

// Undo has nothing to do for a task that only reads.
func (w *reading) Undo(context.Context, *tasks.Run) error { return nil }
