// SPDX-License-Identifier: Apache-2.0

package host

import (
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/core/world"
	"tandem/internal/host/bell"
	"tandem/internal/host/confine"
	"tandem/internal/host/offload"
	"tandem/internal/host/ring"
)

// Waker is where a loop sleeps until others wake it, or one of its descriptors can be
// read. It begins awake.
type Waker struct {
	bell *bell.Bell
	fds  []unix.PollFd // that are watched
	ring *ring.Ring    // nil where the kernel has none

	inputs  []*Input
	polled  []unix.PollFd // of the last wait: the bell, fds, and then the inputs
	offload *offload.Thread

	turns  atomic.Uint64
	thread atomic.Int32 // on which Run takes them
}

// NewWaker returns a Waker. It lasts as long as the process.
func NewWaker() (w *Waker, err error) {
	w = &Waker{offload: offload.New()}
	if w.bell, err = bell.New(); err != nil {
		return nil, err
	}
	w.ring, _ = ring.New()
	return w, nil
}

// Needs is what the loop uses once the process is confined.
func (w *Waker) Needs() (n confine.Needs) {
	if w.ring != nil {
		n.Ring = w.ring.FD()
	}
	return n
}

// Offload is the thread that makes system calls for the loop.
func (w *Waker) Offload() *offload.Thread { return w.offload }

// Wake never blocks. Wakes that come while one is pending are one.
func (w *Waker) Wake() { w.bell.Ring() }

// Watch ends each wait in which fd can be read, has ended or failed, until Unwatch. Both
// are for the loop's own goroutine.
func (w *Waker) Watch(fd int) {
	w.fds = append(w.fds, unix.PollFd{Fd: int32(fd), Events: unix.POLLIN})
	if w.ring != nil {
		w.ring.Watch(fd)
	}
}

// Unwatch must come before fd is closed.
func (w *Waker) Unwatch(fd int) {
	w.fds = slices.DeleteFunc(w.fds, func(p unix.PollFd) bool { return p.Fd == int32(fd) })
	if w.ring != nil {
		w.ring.Unwatch(fd)
	}
}

// News reports, without a system call, whether anything has come to a watched descriptor
// since it said so last, if the kernel tells.
func (w *Waker) News(fd int) (news, known bool) {
	if w.ring == nil {
		return false, false
	}
	return w.ring.News(fd)
}

// heed begins a turn, which sees to all wakes so far.
func (w *Waker) heed() {
	w.turns.Add(1)
	w.bell.Reset()
}

// Work returns the number of the loop's turn, and the CPU time that its thread has used. Any goroutine may call it.
func (w *Waker) Work() (turn uint64, cpu time.Duration) {
	const threadTime = 6 // the kernel's CPUCLOCK_PERTHREAD_MASK and CPUCLOCK_SCHED, as in pthread_getcpuclockid(3)
	var used unix.Timespec
	if thread := w.thread.Load(); thread != 0 {
		_ = unix.ClockGettime(^thread<<3|threadTime, &used) // a thread that has ended uses none
	}
	return w.turns.Load(), time.Duration(used.Nano())
}

// Quiet reports that there was no Wake since the turn began, and that no Input has got something;
// and if hurried, that no descriptor that is watched may have something, as far as the kernel tells.
func (w *Waker) Quiet(hurried bool) bool {
	switch {
	case w.bell.Rung():
		return false
	case len(w.inputs) == 0 && (!hurried || len(w.fds) == 0):
		return true
	case w.ring == nil:
		return false
	}
	news, known := w.ring.Stirs()
	return known && !news
}

// Wait returns once there was a Wake since it returned last, or a descriptor has something,
// or after d, unless that is Never; and sometimes earlier.
func (w *Waker) Wait(d world.Time) {
	var timeout *unix.Timespec
	if d != Never {
		span := unix.NsecToTimespec(int64(d))
		timeout = &span
	}
	w.polled = append(append(w.polled[:0], unix.PollFd{}), w.fds...)
	first := len(w.polled)
	for _, in := range w.inputs {
		p := unix.PollFd{Fd: int32(in.fd), Events: unix.POLLIN}
		if in.ready {
			p.Fd = -1 // ignored
		}
		w.polled = append(w.polled, p)
	}
	w.bell.Wait(w.polled, timeout)
	for i, in := range w.inputs {
		in.ready = in.ready || w.polled[first+i].Revents != 0
	}
}
