// SPDX-License-Identifier: Apache-2.0

// Package offload makes system calls on behalf of a guest's thread.
//
// While a guest has time to spare, its thread reads and writes the network itself, because that
// gives the lowest latency. While requests queue up in the guest, every microsecond of that
// thread is throughput, and a second thread takes the system calls over.
//
//	guest's thread ──► queue ──► offload thread ──► write(2), TLS
//	guest's thread ◄── queue ◄── offload thread ◄── read(2)
//
// The offload thread is then active, and polls its queues. To wake it for each frame would cost the
// guest's thread as much as the system call that it saves. If the guest runs out of work meanwhile, its thread
// does the next round itself, because the clients are waiting for what is in the queues.
//
// # Why does the offload thread poll, and what stays on the guest's thread?
//
// Waking a thread costs about as much as the system call that it would take over. So the thread polls, but only while
// the guest is loaded, which means that many requests queue up, and only if the copy may use a second CPU. It reads and
// writes the tap, sends the log and receives its acknowledgements, including TLS. Local disks have worker threads
// anyway. When a loaded guest runs out of work, its thread does the next round itself, because the clients are waiting
// for the queued answers and the offload thread may be in a pause.
//
// With several backups, the primary sends the log to each. A chain, in which one backup passes the log on to the next,
// would cost the primary nothing. But it would add a network hop to every output, and the loss of the first backup
// would cut the second one off.
//
// It pauses for 100 µs between two rounds. With a pause that starts at 40 µs, the batches are smaller, and a protected
// Redis answers a tenth fewer requests on two cores.
//
// Hashing stays on the guest's thread, because the pages would have to be copied first, which is no faster than hashing
// them.
package offload

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/cpu"
	"golang.org/x/sys/unix"
)

// pause is the time between two rounds of an active thread. A shorter one makes smaller batches, and so lowers the rate.
const pause = 100 * time.Microsecond

// Task does the system calls that are waiting, without blocking.
type Task func()

// Thread runs its tasks in rounds. A nil Thread is never active. Its methods are for the guest's thread.
type Thread struct {
	active  atomic.Bool
	changed chan struct{}
	alone   time.Time // when the guest's thread was last found to have only one CPU

	_     cpu.CacheLinePad // mu is written in every round
	mu    sync.Mutex       // held during a round
	tasks []*Task
}

// New returns an inactive Thread. It lasts as long as the process.
func New() *Thread {
	t := &Thread{changed: make(chan struct{}, 1)}
	go t.run()
	return t
}

// Add adds a task, which runs while the thread is active. After remove has returned, the task is not
// running and never runs again.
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

// Active reports whether work may be left to the tasks.
func (t *Thread) Active() bool { return t != nil && t.active.Load() }

// Activate starts or stops the polling, which needs a second CPU. One more round begins after a stop, so no work that was left to the tasks is forgotten.
func (t *Thread) Activate(on bool) {
	if t == nil || t.active.Load() == on || on && t.hasOneCPU() {
		return
	}
	t.active.Store(on)
	select {
	case t.changed <- struct{}{}:
	default:
	}
}

// hasOneCPU reports that the polling would only take turns with the guest. The CPUs of a process can change while it runs.
func (t *Thread) hasOneCPU() bool {
	if time.Since(t.alone) < time.Second {
		return true
	}
	var cpus unix.CPUSet
	if unix.SchedGetaffinity(0, &cpus) != nil || cpus.Count() > 1 {
		return false
	}
	t.alone = time.Now()
	return true
}

// Help runs a round of an active Thread on the calling thread, unless one is under way.
func (t *Thread) Help() {
	if t.Active() {
		t.tryRound()
	}
}

func (t *Thread) run() {
	runtime.LockOSThread()
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0) // otherwise each pause is 50 µs longer
	for range t.changed {
		for t.active.Load() {
			t.tryRound()
			_ = unix.Nanosleep(new(unix.NsecToTimespec(int64(pause))), nil) // without Go's scheduler
		}
		t.mu.Lock()
		t.round()
		t.mu.Unlock()
	}
}

// tryRound runs a round unless another thread is running one. It does not wait, because the other thread would have to wake this one.
func (t *Thread) tryRound() {
	if t.mu.TryLock() {
		defer t.mu.Unlock()
		t.round()
	}
}

// round runs the tasks. The caller holds mu.
func (t *Thread) round() {
	for _, task := range t.tasks {
		(*task)()
	}
}
