// SPDX-License-Identifier: Apache-2.0

package offload_test

import (
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"tandem/host/offload"
)

func newThread(t *testing.T) *offload.Thread {
	t.Helper()
	thread, err := offload.New()
	if err != nil {
		t.Fatal(err)
	}
	if thread == nil {
		t.Skip("this host has one CPU")
	}
	return thread
}

// expect waits for the next value that a task has handled.
func expect[T comparable](t *testing.T, done <-chan T, want T) {
	t.Helper()
	select {
	case got := <-done:
		if got != want {
			t.Fatalf("got %v, want %v", got, want)
		}
	case <-time.After(time.Minute):
		t.Fatalf("no task has handled the value %v", want)
	}
}

// Work that was left to an active thread is done, in order, even if the thread is stopped right afterwards.
func TestNothingIsForgotten(t *testing.T) {
	thread := newThread(t)
	queue, done := offload.NewQueue[int](4), make(chan int, 1)
	defer thread.Add(func() bool {
		v, ok := queue.Pop()
		if ok {
			done <- v
		}
		return ok
	})()
	for i := range 200 {
		thread.Activate(true)
		queue.Push(i)
		thread.Activate(false)
		expect(t, done, i)
	}
}

// A queue refuses a value when it is full, and loses none between two threads.
func TestQueue(t *testing.T) {
	const values = 10_000
	q := offload.NewQueue[int](3)
	if filled := q.Push(0) && q.Push(1) && q.Push(2); !filled || q.Push(3) {
		t.Fatalf("a queue of 3 has taken %d values", q.Len())
	}
	go func() {
		for i := 3; i < values; runtime.Gosched() {
			if q.Push(i) {
				i++
			}
		}
	}()
	for want := 0; want < values; runtime.Gosched() {
		if got, ok := q.Pop(); ok {
			if got != want {
				t.Fatalf("got %d, want %d", got, want)
			}
			want++
		}
	}
}

// A thread that only relays runs a task when it is roused and when the task's socket is readable. It leaves the
// other tasks alone, whose descriptors the guest's thread reads itself then.
func TestRelay(t *testing.T) {
	thread := newThread(t)
	var pipe [2]int
	if err := unix.Pipe2(pipe[:], unix.O_NONBLOCK); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = unix.Close(pipe[0]), unix.Close(pipe[1]) })
	queue, done := offload.NewQueue[byte](1), make(chan byte, 1)
	defer thread.AddRelayed(func() bool {
		var b [1]byte
		if v, ok := queue.Pop(); ok {
			done <- v
		} else if n, _ := unix.Read(pipe[0], b[:]); n == 1 {
			done <- b[0]
		}
		return false
	}, func() (int, bool) { return pipe[0], true })()
	thread.Relay(true)
	defer thread.Relay(false)
	defer thread.Add(func() bool {
		t.Error("a task without a socket has run")
		return false
	})()
	for i := range byte(200) {
		if i%2 == 0 {
			queue.Push(i)
			thread.Rouse()
		} else if _, err := unix.Write(pipe[1], []byte{i}); err != nil {
			t.Fatal(err)
		}
		expect(t, done, i)
	}
}

// While the guest's thread helps with a device, the offload thread goes on serving the channels.
func TestHelpDoesNotDelayChannels(t *testing.T) {
	thread := newThread(t)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	guest, served, helped := unix.Gettid(), make(chan bool), false
	defer thread.AddRelayed(func() bool {
		if unix.Gettid() == guest {
			t.Error("the guest's thread has served a channel of several backups")
		}
		select {
		case served <- true:
		default:
		}
		return false
	}, func() (int, bool) { return -1, true })()
	defer thread.Add(func() bool {
		if unix.Gettid() == guest {
			helped = true
			expect(t, served, true)
			expect(t, served, true) // from a round that began during the help
		}
		return false
	})()
	thread.Relay(true)
	defer thread.Relay(false)
	thread.Activate(true)
	defer thread.Activate(false)
	for !helped {
		thread.Help()
	}
}

// The guest's thread helps with the channel of an only backup, whose clients would otherwise wait for the next round.
func TestHelpServesOneChannel(t *testing.T) {
	thread := newThread(t)
	helped := false
	defer thread.AddRelayed(func() bool { helped = true; return true }, func() (int, bool) { return -1, true })()
	for end := time.Now().Add(time.Minute); !helped; thread.Help() { // Help does nothing while the idle thread holds the lock
		if time.Now().After(end) {
			t.Fatal("the channel's task has not run")
		}
	}
}
