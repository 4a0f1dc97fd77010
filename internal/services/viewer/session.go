// SPDX-License-Identifier: Apache-2.0

package viewer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"tandem/internal/machine/event"
	"tandem/internal/machine/screen"
)

// Dial opens a stream to the copy that is the VM's primary now.
type Dial func(context.Context) (net.Conn, error)

const (
	// silence is how long a stream may be without a beat before its host counts as lost.
	silence = 3 * beatEvery
	// redialEvery is the pause between two attempts to reach a new primary.
	redialEvery = 100 * time.Millisecond
	// firstPicture is how long Screenshot waits for the picture.
	firstPicture = 20 * time.Second
	// keyTime is how much longer it waits for each key event that it has sent.
	keyTime = 20 * time.Millisecond
	// flushTime is how long a Session that is being closed waits for its inputs to be sent.
	flushTime = 5 * time.Second
)

// Retrying returns a Dial that keeps trying for a time, which should be longer than a failover takes.
func (dial Dial) Retrying(limit time.Duration) Dial {
	return func(ctx context.Context) (net.Conn, error) {
		for end := time.Now().Add(limit); ; {
			conn, err := dial(ctx)
			if err == nil || time.Now().After(end) {
				return conn, err
			}
			select {
			case <-time.After(redialEvery):
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
	}
}

// Screenshot returns what the screen shows now.
func Screenshot(ctx context.Context, dial Dial) (*screen.Picture, error) {
	return pictureAfter(ctx, dial, nil)
}

// SendKeys returns once the primary has queued some keys for its guest. After an error, it may have got some of them.
func SendKeys(ctx context.Context, dial Dial, keys []event.Key) error {
	_, err := pictureAfter(ctx, dial, keys)
	return err
}

// pictureAfter sends keys, and then asks for a picture. The Hub reads that request only when it has taken the keys.
func pictureAfter(ctx context.Context, dial Dial, keys []event.Key) (*screen.Picture, error) {
	conn, err := dial(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	_ = conn.SetDeadline(time.Now().Add(firstPicture + time.Duration(len(keys))*keyTime))
	var messages []byte
	for _, k := range keys {
		m := inputMessage(k)
		messages = append(messages, m[:]...)
	}
	ask := message{askMessage}
	var update []byte
	if _, err = conn.Write(append(messages, ask[:]...)); err == nil {
		update, err = readFrame(conn)
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, fmt.Errorf("the VM has shown no picture for %v: check whether it is waiting for its backup or for the arbiter", firstPicture)
	case err != nil:
		return nil, fmt.Errorf("the connection to the VM's screen was lost (%w): try again", err)
	}
	p := &screen.Picture{}
	return p, apply(p, update)
}

// Session is one viewer's connection to a screen. When a stream ends, the Session dials again. Inputs
// wait for the new stream, but those that were on their way to the old primary are lost.
type Session struct {
	dial    Dial
	cancel  context.CancelFunc
	done    chan struct{}
	err     error // why it has ended, once done is closed
	updated chan struct{}
	inputs  chan event.Input
	asks    chan struct{}
	atOnce  atomic.Bool // of the request that is to be sent
	held    held        // by the inputs that were sent

	mu      sync.Mutex
	picture screen.Picture
}

// Open starts a Session, and asks for its first picture. The caller must call Close.
func Open(ctx context.Context, dial Dial) (*Session, error) {
	conn, err := dial(ctx)
	if err != nil {
		return nil, err
	}
	s := &Session{dial: dial, done: make(chan struct{}), updated: make(chan struct{}, 1), inputs: make(chan event.Input, maxQueued), asks: make(chan struct{}, 1)}
	ctx, s.cancel = context.WithCancel(ctx)
	go func() {
		defer close(s.done)
		s.err = s.follow(ctx, conn)
	}()
	return s, nil
}

// Ask requests an update: at once, or when the screen changes.
func (s *Session) Ask(atOnce bool) {
	if atOnce {
		s.atOnce.Store(true)
	}
	signal(s.asks)
}

// Updated has an item after an update has arrived.
func (s *Session) Updated() <-chan struct{} { return s.updated }

// View calls f with the newest picture, which f must not keep.
func (s *Session) View(f func(*screen.Picture)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(&s.picture)
}

// Send passes an event.Key or an event.Pointer to the guest. It blocks while too many are waiting.
// Only one goroutine may call it.
func (s *Session) Send(in event.Input) {
	select {
	case s.inputs <- in:
	case <-s.done:
	}
}

// Done is closed when the Session has ended, because no primary could be reached or it was closed.
func (s *Session) Done() <-chan struct{} { return s.done }

// Close sends the inputs that are waiting, and ends the Session. It returns the error that had
// ended it earlier, if there was one. Nobody may call Send afterwards.
func (s *Session) Close() error {
	close(s.inputs)
	defer time.AfterFunc(flushTime, s.cancel).Stop()
	<-s.done
	s.cancel()
	if errors.Is(s.err, context.Canceled) {
		return nil
	}
	return s.err
}

// follow serves one stream after another.
func (s *Session) follow(ctx context.Context, conn net.Conn) error {
	for {
		if err := s.serve(ctx, conn); errors.Is(err, errBadUpdate) {
			return err
		}
		select {
		case <-time.After(redialEvery):
		case <-ctx.Done():
			return ctx.Err()
		}
		var err error
		if conn, err = s.dial(ctx); err != nil {
			return err
		}
	}
}

func (s *Session) serve(ctx context.Context, conn net.Conn) error {
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(ctx, func() { conn.Close() })
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		if s.send(ctx, conn) {
			s.cancel()
		}
	})
	for {
		update, err := readFrame(watched{conn})
		if err != nil {
			return err
		}
		s.View(func(p *screen.Picture) { err = apply(p, update) })
		if err != nil {
			return err
		}
		signal(s.updated)
	}
}

// send writes requests and inputs to one stream. It reports whether it has sent the last input
// of a Session that is being closed.
func (s *Session) send(ctx context.Context, conn io.Writer) (closed bool) {
	write := func(m message) bool { _, err := conn.Write(m[:]); return err == nil }
	ok := write(message{askMessage})
	for _, in := range s.held.presses() {
		ok = ok && write(inputMessage(in))
	}
	for ok {
		select {
		case <-s.asks:
			ok = write(message{askMessage, flag(s.atOnce.Swap(false))})
		case in, open := <-s.inputs:
			if !open {
				return true
			}
			s.held.note(in)
			ok = write(inputMessage(in))
		case <-ctx.Done():
			return false
		}
	}
	return false
}

// watched is a connection whose reads fail when it has been silent for too long.
type watched struct{ conn net.Conn }

// Read implements io.Reader.
func (w watched) Read(b []byte) (int, error) {
	_ = w.conn.SetReadDeadline(time.Now().Add(silence))
	return w.conn.Read(b)
}
