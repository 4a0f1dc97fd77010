// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/core/world"
)

// watched has w watch a socket, and returns its other end.
func watched(t *testing.T, w *Waker) (peer int) {
	t.Helper()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	w.Watch(fds[0])
	t.Cleanup(func() {
		w.Unwatch(fds[0])
		unix.Close(fds[0])
		unix.Close(fds[1])
	})
	return fds[1]
}

// A turn may go on until there is a wake, or something for a descriptor.
func TestQuiet(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	w := newWaker(t)
	quiet := func(want bool, when string) {
		t.Helper()
		if w.Quiet(true) != want {
			t.Errorf("%s Quiet is %v", when, !want)
		}
	}
	quiet(true, "at the beginning")
	w.Wake()
	quiet(false, "after a wake")
	quiet(false, "until the next turn")
	w.heed()
	quiet(true, "in the next turn")

	peer := watched(t, w)
	quiet(true, "with a descriptor that has nothing")
	_, _ = unix.Write(peer, []byte{1})
	quiet(false, "with a descriptor that has something")
	w.ring = nil
	quiet(false, "where only a system call could tell")
}

// A loop that has nothing to do runs the tasks of an active offload thread itself.
func TestIdleLoopHelps(t *testing.T) {
	for _, active := range []bool{true, false} {
		w, clock := newWaker(t), NewClock()
		if w.offload == nil {
			t.Skip("this host has one CPU")
		}
		var loop atomic.Int64
		var helped atomic.Bool
		remove := w.offload.Add(func() {
			helped.CompareAndSwap(false, int64(unix.Gettid()) == loop.Load())
		})
		w.offload.Activate(active)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		turns := 0
		err := Run(ctx, clock, w, func() (world.Time, bool) {
			loop.Store(int64(unix.Gettid()))
			turns++
			return clock.Now() + world.Time(time.Millisecond), helped.Load() || !active && turns > 20
		})
		cancel()
		remove()
		w.offload.Activate(false)
		if err != nil || helped.Load() != active {
			t.Errorf("active is %v, and it has helped: %v; %v", active, helped.Load(), err)
		}
	}
}
