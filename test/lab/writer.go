// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
)

// Writer is a client that writes on one connection as fast as it is answered, and
// holds every answer against what was acknowledged before.
type Writer struct {
	C    *Redis
	rest func(i int) time.Duration // before a write; may be nil
	stop chan struct{}
	done chan error

	mu     sync.Mutex
	acked  int
	widest time.Duration // between two answers, since it was asked for
	last   time.Time
}

const WriterKeys = 5000 // that a writer goes round

func StartWriter(c *Redis) *Writer { return StartRestful(c, nil) }

// StartCalm starts a writer for a test that needs a live connection, but no load.
func StartCalm(c *Redis) *Writer {
	return StartRestful(c, func(int) time.Duration { return 5 * time.Millisecond })
}

// StartRestful starts a writer that rests before each write.
func StartRestful(c *Redis, rest func(i int) time.Duration) *Writer {
	w := &Writer{C: c, rest: rest, stop: make(chan struct{}), done: make(chan error, 1), last: time.Now()}
	go func() { w.done <- w.run() }()
	return w
}

// run sets keys in turn. Each SET answers with the value before, which must be the one
// that was acknowledged a round ago.
func (w *Writer) run() error {
	for i := 0; ; i++ {
		select {
		case <-w.stop:
			return nil
		default:
		}
		if w.rest != nil {
			d := w.rest(i)
			w.mu.Lock()
			w.last = time.Now().Add(d)
			w.mu.Unlock()
			time.Sleep(d)
		}
		old, err := w.C.Swap(fmt.Sprintf("w%d", i%WriterKeys), fmt.Sprintf("v%d", i))
		want := ""
		if i >= WriterKeys {
			want = fmt.Sprintf("v%d", i-WriterKeys)
		}
		if err != nil || old != want {
			return fmt.Errorf("write %d: the value before it is %q, %w; %q was acknowledged", i, old, err, want)
		}
		w.mu.Lock()
		now := time.Now()
		w.acked, w.widest, w.last = i+1, max(w.widest, now.Sub(w.last)), now
		w.mu.Unlock()
	}
}

// Gap returns the longest wait for an answer since it was last called, the present one
// included.
func (w *Writer) Gap() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	g := max(w.widest, time.Since(w.last))
	w.widest = 0
	return g
}

// Answers is how many writes were acknowledged.
func (w *Writer) Answers() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.acked
}

// Failed returns why the writer has ended.
func (w *Writer) Failed() error {
	select {
	case err := <-w.done:
		w.done <- err
		return err
	default:
		return nil
	}
}

// End stops the writer, reads all keys and returns how many writes were acknowledged.
func (w *Writer) End() (int, error) {
	close(w.stop)
	if err := <-w.done; err != nil {
		return w.acked, err
	}
	_ = w.C.C.SetDeadline(time.Now().Add(time.Minute))
	const batch = 100
	for i := max(0, w.acked-WriterKeys); i < w.acked; i += batch {
		var all strings.Builder
		for k := i; k < min(i+batch, w.acked); k++ {
			fmt.Fprintf(&all, "GET w%d\r\n", k%WriterKeys)
		}
		if _, err := io.WriteString(w.C.C, all.String()); err != nil {
			return w.acked, err
		}
		for k := i; k < min(i+batch, w.acked); k++ {
			if value, err := w.C.Value(); err != nil || value != fmt.Sprintf("v%d", k) {
				return w.acked, fmt.Errorf("key %d holds %q, %w; v%d was acknowledged", k%WriterKeys, value, err, k)
			}
		}
	}
	return w.acked, nil
}

// Waiting is how long the writer has had no answer.
func (w *Writer) Waiting() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Since(w.last)
}
