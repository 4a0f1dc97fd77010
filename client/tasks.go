// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net/url"
	"strings"
	"time"
)

// Task is long work of a cluster, under way or ended.
type Task struct {
	ID string `json:"id"`
	// Create, clone, restore, move, snapshot, snapshot-copy, disk-move, disk-copy, disk-verify, evacuate, fence-test, rewind,
	// group-rewind, archive-verify, archive-fetch, put-back, snapshot-export, file-copy, cluster-shutdown or cluster-start; more may be added.
	Kind  TaskKind  `json:"kind"`
	VM    string    `json:"vm,omitempty"`
	Of    string    `json:"of,omitempty"`                              // the VM that it is made from
	Text  string    `json:"text"`                                      // what was asked for, for people
	Host  string    `json:"host"`                                      // whose daemon does it
	By    string    `json:"by,omitempty"`                              // who asked; absent if the cluster began it by itself
	Role  Role      `json:"role" jsonschema:"enum=operate,enum=admin"` // that is needed to cancel it
	Began time.Time `json:"began"`

	Parent string `json:"parent,omitempty"` // the task of which this one is a part; cancelling either cancels both

	State       TaskState `json:"state"`
	Phase       string    `json:"phase,omitempty"` // the present phase, or the last one
	Doing       string    `json:"doing,omitempty"` // the phase, for people
	Progress              // of the phase
	Left        int64     `json:"seconds_left,omitempty" api:"no-format"` // of the phase, estimated
	Committed   bool      `json:"committed,omitempty"`                    // it can no longer be cancelled
	CancelledBy string    `json:"cancelled_by,omitempty"`

	Ended    time.Time `json:"ended,omitzero"`
	Error    string    `json:"error,omitempty"`
	Warnings []string  `json:"warnings,omitempty"`
	// The snapshot, the run of a disk-verify, or the time, checks, resumes and started of a rewind or an archive-verify.
	Result json.RawMessage `json:"result,omitempty"`
}

// PhaseOpen is the phase of an archive-fetch that does no work, and only keeps a moment's files open for the next request.
const PhaseOpen = "open"

// TaskKind says what a task does.
type TaskKind string

// The kinds, and the types of their results.
const (
	TaskCreate        TaskKind = "create"
	TaskClone         TaskKind = "clone"
	TaskRestore       TaskKind = "restore"
	TaskMove          TaskKind = "move"
	TaskSnapshot      TaskKind = "snapshot" // SnapshotInfo
	TaskSnapshotCopy  TaskKind = "snapshot-copy"
	TaskDiskMove      TaskKind = "disk-move"
	TaskDiskCopy      TaskKind = "disk-copy"
	TaskDiskVerify    TaskKind = "disk-verify" // VerifyRun
	TaskEvacuate      TaskKind = "evacuate"
	TaskFenceTest     TaskKind = "fence-test"
	TaskRewind        TaskKind = "rewind"         // ArchiveJob
	TaskGroupRewind   TaskKind = "group-rewind"   // GroupPlan
	TaskArchiveVerify TaskKind = "archive-verify" // ArchiveJob
	TaskArchiveFetch  TaskKind = "archive-fetch"
	TaskPutBack       TaskKind = "put-back" // PutBackSummary

	TaskSnapshotExport  TaskKind = "snapshot-export"
	TaskFileCopy        TaskKind = "file-copy"
	TaskClusterShutdown TaskKind = "cluster-shutdown"
	TaskClusterStart    TaskKind = "cluster-start"
)

// TaskState says whether a task has ended, and how.
type TaskState string

// A task that fails or is cancelled is undone before it ends.
const (
	TaskRunning   TaskState = "running"
	TaskUndoing   TaskState = "undoing"
	TaskDone      TaskState = "done"
	TaskFailed    TaskState = "failed"
	TaskCancelled TaskState = "cancelled"
)

// Over reports whether the task has ended.
func (t Task) Over() bool {
	return t.State == TaskDone || t.State == TaskFailed || t.State == TaskCancelled
}

// Err returns why a task has failed or was cancelled, or nil.
func (t Task) Err() error {
	if t.Error == "" {
		return nil
	}
	return errors.New(t.Error)
}

// Within reports whether a token with a scope may know of the task.
func (t Task) Within(s Scope) bool { return s.HasVM(t.VM) && s.HasVM(cmp.Or(t.Of, t.VM)) }

// TaskHeader has the ID of the task that a request has begun. A request may have it too, to choose that ID.
const TaskHeader = "Tandem-Task"

// NewTaskID returns a random ID that is short enough to type.
func NewTaskID() string { return strings.ToLower(rand.Text()[:8]) }

type taskIDKey struct{}

// WithTaskID chooses the ID of the task that a request begins. The caller can then follow the task even if no answer arrives.
func WithTaskID(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, taskIDKey{}, id)
}

// Tasks lists the tasks of a VM, or all if vm is empty, the oldest first.
func (c *Client) Tasks(ctx context.Context, vm string) (list []Task, err error) {
	return list, c.call(ctx, "GET", "/tasks?vm="+url.QueryEscape(vm), nil, &list)
}

// Task returns a task as it is now.
func (c *Client) Task(ctx context.Context, id string) (t Task, err error) {
	return t, c.call(ctx, "GET", "/tasks/"+url.PathEscape(id), nil, &t)
}

// CancelTask asks for a task to be undone, and does not wait for that.
func (c *Client) CancelTask(ctx context.Context, id string) (t Task, err error) {
	return t, c.call(ctx, "POST", "/tasks/"+url.PathEscape(id)+"/cancel", nil, &t)
}
