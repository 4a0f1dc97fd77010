// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"tandem/world"
)

// A loop is busy that waited for a quarter of the last period at most.
func TestLoad(t *testing.T) {
	const ms = world.Time(time.Millisecond)
	l := load{}
	for _, c := range []struct {
		waits, works world.Time
		busy         bool
	}{{2 * ms, 20 * ms, true}, {2 * ms, 6 * ms, true}, {3 * ms, 6 * ms, false}, {100 * ms, ms, false}, {ms, 30 * ms, true}} {
		began := l.began
		for at := began; l.began == began; {
			from := at + c.works
			at = from + c.waits
			l.waited(from, at)
		}
		if l.busy != c.busy {
			t.Errorf("%d ms of work for %d ms that it waited: busy is %v", c.works/ms, c.waits/ms, l.busy)
		}
	}
}

// What ends a sleep ends a wait without one: a wake, what comes to a descriptor, the time.
func TestLookAround(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	w, clock := newWaker(t), NewClock()
	far := clock.Now() + world.Time(10*time.Second)
	nothing := func(after string) {
		t.Helper()
		for unix.Getppid(); w.lookAround(clock, clock.Now()+world.Time(time.Millisecond)); unix.Getppid() { // the kernel tidies up
			if clock.Now() > far {
				t.Fatalf("after %s it ends again and again", after)
			}
		}
	}
	nothing("the beginning")
	w.Wake()
	if !w.lookAround(clock, far) {
		t.Error("a wake didn't end it")
	}
	nothing("a wake")

	peer := watched(t, w)
	nothing("a descriptor that is new")
	time.AfterFunc(5*time.Millisecond, func() { unix.Write(peer, []byte{1}) })
	if !w.lookAround(clock, far) {
		t.Error("what came to a descriptor didn't end it")
	}
	nothing("what came to a descriptor")

	if w.Thrifty(true); w.lookAround(clock, far) || clock.Now() >= far {
		t.Error("it kept its processor from others")
	}
	w.Thrifty(false)
	if w.ring = nil; w.lookAround(clock, far) || clock.Now() >= far {
		t.Error("without a ring it would have to ask the kernel")
	}
}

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
	unix.Write(peer, []byte{1})
	quiet(false, "with a descriptor that has something")
	w.ring = nil
	quiet(false, "where only a system call could tell")
}

// A loop that has nothing to do runs the tasks of an active offload thread itself, unless it is thrifty.
func TestIdleLoopHelps(t *testing.T) {
	for _, c := range []struct{ active, thrifty, helps bool }{{true, false, true}, {false, false, false}, {true, true, false}} {
		w, clock := newWaker(t), NewClock()
		if w.offload == nil {
			t.Skip("this host has one CPU")
		}
		var loop atomic.Int64
		var helped atomic.Bool
		remove := w.offload.Add(func() bool {
			helped.CompareAndSwap(false, int64(unix.Gettid()) == loop.Load())
			return false
		})
		w.offload.Activate(c.active)
		w.Thrifty(c.thrifty)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		turns := 0
		err := Run(ctx, clock, w, func() (world.Time, bool) {
			loop.Store(int64(unix.Gettid()))
			turns++
			return clock.Now() + world.Time(time.Millisecond), helped.Load() || !c.helps && turns > 20
		})
		cancel()
		remove()
		w.offload.Activate(false)
		if err != nil || helped.Load() != c.helps || (w.Spun() > 0) != c.helps {
			t.Errorf("%+v: it has helped: %v, and counts %d ns for that; %v", c, helped.Load(), w.Spun(), err)
		}
	}
}
