// SPDX-License-Identifier: Apache-2.0

package link

import (
	"errors"
	"sync"
	"syscall"

	"golang.org/x/sys/cpu"

	"tandem/internal/host/offload"
)

// While the offload thread is active, it reads and decrypts a connection's packets, and Recv takes them from a
// queue. So a busy guest's thread makes no system call for an acknowledgement, however many backups it has.

// The limits of that queue. The packet that exceeds the bytes is the last.
const (
	maxAhead      = 64
	maxAheadBytes = 64 << 10
)

// readAhead is a connection's part in that.
type readAhead struct {
	queue *offload.Queue[arrival]

	_      cpu.CacheLinePad // the offload thread writes what follows in every round
	mu     sync.Mutex       // held by whoever calls conn.next
	bytes  int              // that were queued since the queue was last seen empty
	failed bool             // the end of the connection is in the queue
	_      cpu.CacheLinePad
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
func (c *conn) exchange() {
	c.out.sendHandedOver()
	a := &c.ahead
	a.mu.Lock()
	for a.hasRoom() {
		b, err := c.next()
		if errors.Is(err, syscall.EAGAIN) {
			break
		}
		a.failed = err != nil
		a.bytes += len(b)
		a.queue.Push(arrival{b, err})
	}
	a.mu.Unlock()
	if a.queue.Len() > 0 {
		c.link.loop.Wake()
	}
}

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
	offloaded := l.cfg.Offload.Active()
	if l.current == nil || offloaded == l.offloaded {
		return
	}
	if l.offloaded = offloaded; offloaded {
		l.loop.Unwatch(l.current.socket.fd)
		return
	}
	l.loop.Watch(l.current.socket.fd)
	l.more = true // TLS may hold a packet
	l.loop.Wake()
}
