// SPDX-License-Identifier: Apache-2.0

package offload_test

import (
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/host/offload"
)

func newThread(t *testing.T) *offload.Thread {
	t.Helper()
	if runtime.NumCPU() == 1 {
		t.Skip("this host has one CPU")
	}
	return offload.New()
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
	defer thread.Add(func() {
		if v, ok := queue.Pop(); ok {
			done <- v
		}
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

// A thread stays inactive if its guest has been limited to one CPU since the start, as --host-cpus does.
func TestOneCPU(t *testing.T) {
	thread := newThread(t)
	runtime.LockOSThread() // it ends with the test, and its limit with it
	var cpus unix.CPUSet
	if err := unix.SchedGetaffinity(0, &cpus); err != nil {
		t.Fatal(err)
	}
	for cpu := 0; cpus.Count() > 1; cpu++ {
		cpus.Clear(cpu)
	}
	if err := unix.SchedSetaffinity(0, &cpus); err != nil {
		t.Fatal(err)
	}
	if thread.Activate(true); thread.Active() {
		t.Error("the thread polls on the guest's only CPU")
	}
}
