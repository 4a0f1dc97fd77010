// SPDX-License-Identifier: Apache-2.0

package offload_test

import (
	"runtime"
	"testing"
	"time"

	"tandem/internal/host/offload"
)

func newThread(t *testing.T) *offload.Thread {
	t.Helper()
	thread := offload.New()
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
