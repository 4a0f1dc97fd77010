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
// With several backups one wake saves several system calls. So the thread then relays the packets of
// their channels without a load too, and sleeps until there is one.
package offload

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/cpu"
	"golang.org/x/sys/unix"

	"tandem/host/bell"
)

// The pause between two rounds of an active thread. It doubles while the tasks find nothing to do.
const (
	shortPause = 40 * time.Microsecond
	longPause  = 160 * time.Microsecond
)

// Task does the system calls that are waiting, without blocking, and reports whether there were any.
type Task func() (worked bool)

// Socket returns the descriptor that becomes readable when a task has more to do. If ok is false, the task is
// run again after a pause.
type Socket func() (fd int, ok bool)

type job struct {
	task   Task
	socket Socket // nil if the task runs only while the thread is active
}

// Thread runs its tasks in rounds. A nil Thread is never active, and never relays. Its methods are for the
// guest's thread, except Rouse.
type Thread struct {
	active, relaying atomic.Bool
	stopped          atomic.Bool // all tasks are owed a last round
	bell             *bell.Bell

	_       cpu.CacheLinePad // what follows is written in every round
	mu      sync.Mutex       // held during a round
	jobs    []*job
	sockets []unix.PollFd // to wait for after a round
}

// New returns an inactive Thread, or nil if the process has only one CPU. It lasts as long as the process.
func New() (*Thread, error) {
	if runtime.NumCPU() == 1 {
		return nil, nil
	}
	b, err := bell.New()
	if err != nil {
		return nil, err
	}
	t := &Thread{bell: b}
	go t.run()
	return t, nil
}

// SpareCores reports whether the host is large enough that a Thread is likely to find an idle core. With two, it
// would often take the one that another copy, a store or a client needs.
func SpareCores() bool { return runtime.NumCPU() > 2 }

// Add adds a task for the times when the thread is active. After remove has returned, the task is not running and
// never runs again.
func (t *Thread) Add(task Task) (remove func()) { return t.AddRelayed(task, nil) }

// AddRelayed adds a task that also runs while the thread relays: after Rouse, and when its socket is readable.
func (t *Thread) AddRelayed(task Task, socket Socket) (remove func()) {
	if t == nil {
		return func() {}
	}
	j := &job{task, socket}
	t.change(func() { t.jobs = append(t.jobs, j) })
	return func() {
		t.change(func() { t.jobs = slices.DeleteFunc(t.jobs, func(other *job) bool { return other == j }) })
	}
}

func (t *Thread) change(jobs func()) {
	t.mu.Lock()
	jobs()
	t.mu.Unlock()
	t.Rouse()
}

// Active reports whether work may be left to all tasks.
func (t *Thread) Active() bool { return t != nil && t.active.Load() }

// Relays reports whether work may be left to the tasks that have a socket.
func (t *Thread) Relays() bool { return t != nil && (t.active.Load() || t.relaying.Load()) }

// Activate starts or stops the polling.
func (t *Thread) Activate(on bool) {
	if t != nil {
		t.set(&t.active, on)
	}
}

// Relay starts or stops the relaying.
func (t *Thread) Relay(on bool) {
	if t != nil {
		t.set(&t.relaying, on)
	}
}

// set changes a mode. One more round begins after a mode ends, so no work that was left to the tasks is forgotten.
func (t *Thread) set(mode *atomic.Bool, on bool) {
	if mode.Load() == on {
		return
	}
	if mode.Store(on); !on {
		t.stopped.Store(true)
	}
	t.bell.Ring()
}

// Rouse has a round begin soon if the thread relays. Any goroutine may call it.
func (t *Thread) Rouse() {
	if t != nil && t.relaying.Load() && !t.active.Load() {
		t.bell.Ring()
	}
}

// Help runs a round of an active Thread on the calling thread, unless the Thread is in one.
func (t *Thread) Help() {
	if !t.mu.TryLock() {
		return
	}
	defer t.mu.Unlock()
	for _, j := range t.jobs {
		j.task()
	}
}

func (t *Thread) run() {
	runtime.LockOSThread()
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0) // otherwise each pause is 50 µs longer
	for pause := shortPause; ; {
		t.bell.Reset()
		active := t.active.Load()
		if !active {
			t.mu.Lock()
		} else if !t.mu.TryLock() { // the guest's thread is helping, and would have to wake this one
			sleep(shortPause)
			continue
		}
		worked, again := t.round(active || t.stopped.Swap(false))
		t.mu.Unlock()
		if pause = min(2*pause, longPause); worked {
			pause = shortPause
		}
		switch {
		case active:
			sleep(pause)
		case again:
			span := unix.NsecToTimespec(int64(pause))
			t.bell.Wait(t.sockets, &span)
		default:
			t.bell.Wait(t.sockets, nil)
		}
	}
}

// sleep pauses the calling thread without Go's scheduler.
func sleep(d time.Duration) {
	span := unix.NsecToTimespec(int64(d))
	_ = unix.Nanosleep(&span, nil)
}

// round runs all tasks, or those that are relayed, and collects the sockets to wait for. It reports whether
// a task must be run again even if nothing happens. The caller holds mu.
func (t *Thread) round(all bool) (worked, again bool) {
	relaying := t.relaying.Load()
	t.sockets = append(t.sockets[:0], unix.PollFd{}) // the bell's
	for _, j := range t.jobs {
		relayed := relaying && j.socket != nil
		if all || relayed {
			worked = j.task() || worked
		}
		if !relayed {
			continue
		}
		if fd, ok := j.socket(); ok {
			t.sockets = append(t.sockets, unix.PollFd{Fd: int32(fd), Events: unix.POLLIN})
		} else {
			again = true
		}
	}
	return worked, again
}
