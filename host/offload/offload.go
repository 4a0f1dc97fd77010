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
// their channels without a load too, and sleeps until there is one. The guest's thread never serves those channels.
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

// Thread runs its tasks in rounds. A nil Thread is never active, and never relays. Its methods are for the
// guest's thread, except Rouse.
type Thread struct {
	active, relaying atomic.Bool
	stopped          atomic.Bool // all tasks are owed a last round
	bell             *bell.Bell

	// The two groups have separate locks, so that the log can leave while the guest's thread writes frames.
	channels, devices group
	sockets           []unix.PollFd // to wait for after a round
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

// Add adds a device's task, which runs while the thread is active. After remove has returned, the task is not
// running and never runs again.
func (t *Thread) Add(task Task) (remove func()) { return t.AddRelayed(task, nil) }

// AddRelayed adds a channel's task. It also runs while the thread relays: after Rouse, and when its socket is readable.
func (t *Thread) AddRelayed(task Task, socket Socket) (remove func()) {
	if t == nil {
		return func() {}
	}
	g, j := &t.channels, &job{task, socket}
	if socket == nil {
		g = &t.devices
	}
	t.change(g, func() { g.jobs = append(g.jobs, j) })
	return func() {
		t.change(g, func() { g.jobs = slices.DeleteFunc(g.jobs, func(other *job) bool { return other == j }) })
	}
}

func (t *Thread) change(g *group, jobs func()) {
	g.mu.Lock()
	jobs()
	g.mu.Unlock()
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

// Help runs the tasks of an active Thread on the calling thread, except those that the Thread is running.
// It leaves the channels of several backups to the Thread, so that their cost does not fall on the guest's thread.
func (t *Thread) Help() {
	if !t.relaying.Load() {
		t.channels.try()
	}
	t.devices.try()
}

func (t *Thread) run() {
	runtime.LockOSThread()
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0) // otherwise each pause is 50 µs longer
	for pause := shortPause; ; {
		t.bell.Reset()
		if t.active.Load() {
			sent := t.channels.try()
			pause = nextPause(pause, t.devices.try() || sent)
			t.rest(pause)
			continue
		}
		worked, again := t.relay()
		var timeout *unix.Timespec
		if pause = nextPause(pause, worked); again {
			timeout = new(unix.NsecToTimespec(int64(pause)))
		}
		t.bell.Wait(t.sockets, timeout)
	}
}

func nextPause(last time.Duration, worked bool) time.Duration {
	if worked {
		return shortPause
	}
	return min(2*last, longPause)
}

// rest is the pause of an active thread. The guest's thread does not help with the channels of several backups,
// so they are polled during a long pause too.
func (t *Thread) rest(pause time.Duration) {
	for ; pause > shortPause && t.relaying.Load(); pause -= shortPause {
		sleep(shortPause)
		t.channels.try()
	}
	sleep(pause)
}

// sleep pauses the calling thread without Go's scheduler.
func sleep(d time.Duration) {
	span := unix.NsecToTimespec(int64(d))
	_ = unix.Nanosleep(&span, nil)
}

// relay is the round of a thread that is not active. It collects the sockets to wait for, and reports whether
// a task must be run again even if nothing happens.
func (t *Thread) relay() (worked, again bool) {
	last, relaying := t.stopped.Swap(false), t.relaying.Load()
	if last {
		t.devices.mu.Lock()
		worked = t.devices.run()
		t.devices.mu.Unlock()
	}
	t.channels.mu.Lock()
	defer t.channels.mu.Unlock()
	if last || relaying {
		worked = t.channels.run() || worked
	}
	t.sockets = append(t.sockets[:0], unix.PollFd{}) // the bell's
	if !relaying {
		return worked, false
	}
	for _, j := range t.channels.jobs {
		if fd, ok := j.socket(); ok {
			t.sockets = append(t.sockets, unix.PollFd{Fd: int32(fd), Events: unix.POLLIN})
		} else {
			again = true
		}
	}
	return worked, again
}

// group is a list of tasks that one thread at a time runs.
type group struct {
	_    cpu.CacheLinePad // mu is written in every round
	mu   sync.Mutex
	jobs []*job
}

type job struct {
	task   Task
	socket Socket // nil for a device
}

// try runs the tasks unless another thread is running them, which counts as work. It does not wait, because
// the other thread would have to wake this one.
func (g *group) try() (worked bool) {
	if !g.mu.TryLock() {
		return true
	}
	defer g.mu.Unlock()
	return g.run()
}

// run runs the tasks. The caller holds mu.
func (g *group) run() (worked bool) {
	for _, j := range g.jobs {
		worked = j.task() || worked
	}
	return worked
}
