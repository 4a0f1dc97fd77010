// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"encoding/json"
	"maps"
	"slices"
	"time"

	"tandem/client"
)

// Task is the record of long work (package tasks). Once it has ended, only its client.Task is kept.
type Task struct {
	client.Task
	Made time.Time `json:"made,omitzero"` // VM.Made, if the task is to end with its VM
	Locks
	Need Need `json:"need,omitzero"`

	Work       json.RawMessage  `json:"work,omitempty"`     // the state that its kind needs to continue
	Step       string           `json:"step,omitempty"`     // the phase at which it continues; empty until its request has been accepted
	Restarts   int              `json:"restarts,omitempty"` // of that phase
	Outcome    client.TaskState `json:"outcome,omitempty"`  // the state that it gets once it is undone
	Updated    time.Time        `json:"updated"`            // by its host, at least once a minute
	Generation uint64           `json:"generation"`         // Identity.Generation in which it began

	Revision int64 `json:"-"` // in which the record was written
}

// Locks name what a task uses, which is mostly a VM.
type Locks struct {
	Changes string `json:"changes,omitempty"`
	Reads   string `json:"reads,omitempty"`
}

// Conflict reports whether one of two tasks changes what the other uses.
func (l Locks) Conflict(o Locks) bool {
	changesUsed := l.Changes != "" && (l.Changes == o.Changes || l.Changes == o.Reads)
	readsChanged := l.Reads != "" && l.Reads == o.Changes
	return changesUsed || readsChanged
}

// Need is the space and the memory that a task has reserved on a host, in bytes.
type Need struct {
	Host      string `json:"host"`
	Snapshots uint64 `json:"snapshots,omitempty"` // in the directory of snapshots, which it writes first
	Disks     uint64 `json:"disks,omitempty"`     // in the directory of replicated disks
	Memory    uint64 `json:"memory,omitempty"`

	Stores map[string]uint64 `json:"stores,omitempty"` // for disks in stores, by their addresses; it writes these last
}

// Unwritten returns the task's reservation without the space that it has already taken.
func (t Task) Unwritten() Need {
	n := t.Need
	rest := func(bytes uint64) uint64 { return bytes - min(t.Done, bytes/100*uint64(t.Percent())) }
	switch {
	case n.Snapshots > 0:
		n.Snapshots = rest(n.Snapshots)
	case n.Disks > 0:
		n.Disks = rest(n.Disks)
	default:
		n.Stores = maps.Clone(n.Stores)
		for disk, bytes := range t.Need.Stores {
			n.Stores[disk] = rest(bytes)
		}
	}
	return n
}

// Task returns a task that has not ended.
func (s *Snapshot) Task(id string) (Task, bool) {
	return s.FindTask(func(t Task) bool { return t.ID == id })
}

// TaskOf returns a task of a VM that has not ended.
func (s *Snapshot) TaskOf(vm string, kind client.TaskKind) (Task, bool) {
	return s.FindTask(func(t Task) bool { return t.VM == vm && t.Kind == kind })
}

// FindTask returns the first task that has not ended and matches.
func (s *Snapshot) FindTask(match func(Task) bool) (Task, bool) {
	if i := slices.IndexFunc(s.Tasks, match); i >= 0 {
		return s.Tasks[i], true
	}
	return Task{}, false
}

// RunningTasks describes the tasks that have not ended.
func (s *Snapshot) RunningTasks() (list []client.Task) {
	for _, t := range s.Tasks {
		list = append(list, t.Task)
	}
	return list
}
