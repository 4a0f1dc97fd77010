// SPDX-License-Identifier: Apache-2.0

package link

import (
	"errors"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/cpu"

	"tandem/host/offload"
)

// While the offload thread relays, it reads and decrypts a connection's packets, and Recv takes them from a
// queue. So a busy guest's thread makes no system call for an acknowledgement, however many backups it has.

// The limits of that queue. The packet that exceeds the bytes is the last.
const (
	maxAhead      = 64
	maxAheadBytes = 64 << 10
)

// readAhead is a connection's part in that.
type readAhead struct {
	queue   *offload.Queue[arrival]
	awaited atomic.Bool // it counts in Link.unanswered

	_      cpu.CacheLinePad // the offload thread writes what follows in every round
	mu     sync.Mutex       // held by whoever calls conn.next
	bytes  int              // that were queued since the queue was last seen empty
	failed bool             // the end of the connection is in the queue

	drained bool // the last exchange has read all that there was; for the offload thread's rounds only
	_       cpu.CacheLinePad
}

// arrival is a result of conn.next.
type arrival struct {
	packet []byte
	err    error
}

// hasRoom reports whether another packet may be read. mu is held.
func (a *readAhead) hasRoom() bool {
	if a.queue.Len() == 0 {
		a.bytes = 0
	}
	return !a.failed && !a.queue.Full() && a.bytes < maxAheadBytes
}

// exchange is the connection's task on the offload thread.
func (c *conn) exchange() (worked bool) {
	worked = c.out.sendHandedOver()
	a := &c.ahead
	arrived := 0
	a.mu.Lock()
	for a.drained = false; a.hasRoom(); arrived++ {
		b, err := c.next()
		if a.drained = errors.Is(err, syscall.EAGAIN); a.drained {
			break
		}
		a.failed = err != nil
		a.bytes += len(b)
		a.queue.Push(arrival{b, err})
	}
	a.mu.Unlock()
	if a.queue.Len() == 0 {
		return worked
	}
	// An awaited packet leaves the wake to answered. Any other packet wakes the loop at once, and so does a
	// queue that is full or holds the end of the connection.
	if arrived > 0 && !c.answered() || !a.drained {
		c.link.loop.Wake()
	}
	return true
}

// Await implements world.Channel. An output needs the acknowledgements of all backups, so the loop would wake in
// vain for each but the last.
func (l *Link) Await(needed bool) {
	c := l.current
	if c == nil {
		return
	}
	if needed = needed && l.offloaded; needed && !c.ahead.awaited.Load() {
		l.unanswered.Add(1)
		c.ahead.awaited.Store(true)
	}
	if !needed || c.ahead.queue.Len() > 0 {
		c.answered()
	}
}

// answered ends the wait for a connection, and reports whether there was one. The last to end wakes the loop.
func (c *conn) answered() bool {
	if a := &c.ahead.awaited; !a.Load() || !a.Swap(false) {
		return false
	}
	if c.link.unanswered.Add(-1) == 0 {
		c.link.loop.Wake()
	}
	return true
}

// pollable implements offload.Socket. Waiting for the socket makes no sense while it has more than the queue takes.
func (c *conn) pollable() (fd int, ok bool) { return c.socket.fd, c.ahead.drained }

// receive returns the next packet, or EAGAIN. It reads the socket only if look is set, and never waits for the
// offload thread.
func (c *conn) receive(look bool) ([]byte, error) {
	a := &c.ahead
	if look && a.mu.TryLock() {
		defer a.mu.Unlock()
		if a.queue.Len() == 0 {
			return c.next()
		}
	}
	got, ok := a.queue.Pop()
	if !ok {
		return nil, syscall.EAGAIN
	}
	return got.packet, got.err
}

// followOffload has the loop watch the connection for as long as the loop is the one to read it.
func (l *Link) followOffload() {
	offloaded := l.cfg.Offload.Relays()
	if l.current == nil || offloaded == l.offloaded {
		return
	}
	if l.offloaded = offloaded; offloaded {
		l.loop.Unwatch(l.current.socket.fd)
		return
	}
	l.Await(false)
	l.loop.Watch(l.current.socket.fd)
	l.more = true // TLS may hold a packet
	l.loop.Wake()
}
