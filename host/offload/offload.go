// SPDX-License-Identifier: Apache-2.0

// Package offload makes system calls on behalf of a busy guest's thread.
//
// While a guest has time to spare, its thread reads and writes the network itself, because that
// gives the lowest latency. While requests queue up in the guest, every microsecond of that
// thread is throughput, and a second thread takes the system calls over.
//
//	guest's thread ──► queue ──► offload thread ──► write(2), TLS
//	guest's thread ◄── queue ◄── offload thread ◄── read(2)
//
// The offload thread polls its queues. To wake it for each frame would cost the guest's thread as
// much as the system call that it saves.
package offload

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// The pause between two rounds. It doubles while the tasks find nothing to do.
const (
	shortPause = 40 * time.Microsecond
	longPause  = 160 * time.Microsecond
)

// Task does the system calls that are waiting, without blocking, and reports whether there were any.
type Task func() (worked bool)

// Thread runs its tasks in rounds while it is active. A nil Thread is never active.
type Thread struct {
	active atomic.Bool
	start  chan struct{}

	mu    sync.Mutex // held during a round
	tasks []*Task
}

// New returns an inactive Thread, or nil if the process has only one CPU. It lasts as long as the process.
func New() *Thread {
	if runtime.NumCPU() == 1 {
		return nil
	}
	t := &Thread{start: make(chan struct{}, 1)}
	go t.run()
	return t
}

// Add adds a task. After remove has returned, the task is not running and never runs again.
func (t *Thread) Add(task Task) (remove func()) {
	if t == nil {
		return func() {}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.tasks = append(t.tasks, &task)
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.tasks = slices.DeleteFunc(t.tasks, func(other *Task) bool { return other == &task })
	}
}

// Active reports whether work may be left to the tasks. It is for the goroutine that calls Activate.
func (t *Thread) Active() bool { return t != nil && t.active.Load() }

// Activate starts or stops the rounds. One more round begins after they are stopped, so no work
// that was left to the tasks is forgotten.
func (t *Thread) Activate(on bool) {
	if t == nil || t.active.Swap(on) == on {
		return
	}
	select {
	case t.start <- struct{}{}:
	default: // a round is about to begin anyway
	}
}

func (t *Thread) run() {
	runtime.LockOSThread()
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0) // otherwise each pause is 50 µs longer
	for range t.start {
		pause := shortPause
		for again := true; again; again = t.active.Load() {
			if pause = min(2*pause, longPause); t.round() {
				pause = shortPause
			}
			span := unix.NsecToTimespec(int64(pause))
			_ = unix.Nanosleep(&span, nil)
		}
	}
}

func (t *Thread) round() (worked bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, task := range t.tasks {
		worked = (*task)() || worked
	}
	return worked
}
