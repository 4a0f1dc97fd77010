// SPDX-License-Identifier: Apache-2.0

package link

import (
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/cpu"
	"golang.org/x/sys/unix"

	"tandem/internal/core/world"
)

const (
	// direct is how much flush encrypts by itself, some 20 µs of work. More is left
	// to the writer.
	direct     = 32 << 10
	recordSize = 16 << 10 // plaintext of a TLS record (RFC 8446 §5.1)
	writeSize  = 256 << 10
	// maxRecords bounds the records that wait for the kernel. Only a peer that asks
	// for key updates and never reads gets there.
	maxRecords = 1 << 20
)

// sender turns packets into the bytes of the connection. Usually flush does it all
// on the caller's goroutine: a thread switch would cost more than encryption and
// system call together. It must not wait, so TLS writes its records to memory
// (socket), and what the kernel doesn't take at once is left to the writer, a
// goroutine that may wait.
type sender struct {
	tls    *tls.Conn
	socket *socket
	kick   chan struct{} // the writer has something to do
	failed atomic.Bool   // nothing leaves any more
	gaveUp func()        // called once it has

	pending []byte // packets behind their lengths, sent and not flushed; the caller's

	_       cpu.CacheLinePad // other threads write what follows
	waiting atomic.Int64     // bytes from flush to encryption, with heads
	handed  atomic.Bool      // the queue has something for the offload thread
	turn    sync.Mutex       // of who encrypts and writes; flush doesn't wait for it

	mu      sync.Mutex
	queue   [][]byte // flushed; the first one may be encrypted right now
	taken   int      // bytes of the first one
	spare   [][]byte // to be filled again
	closing bool     // say goodbye when all has left
}

func (s *sender) rouse() {
	select {
	case s.kick <- struct{}{}:
	default:
	}
}

func (s *sender) send(b []byte) {
	if len(b) > world.MaxPacket {
		panic(fmt.Sprintf("link: a packet of %d bytes is to be sent", len(b)))
	}
	s.append(uint32(len(b)), b)
}

func (s *sender) append(head uint32, b []byte) {
	if s.failed.Load() {
		return
	}
	s.pending = append(binary.BigEndian.AppendUint32(s.pending, head), b...)
}

func (s *sender) backlog() int {
	if s.failed.Load() {
		return 0
	}
	return len(s.pending) + s.flushed()
}

// flushed is the backlog without what is pending. Any goroutine may ask for it.
func (s *sender) flushed() int { return int(s.waiting.Load() + s.socket.waiting.Load()) }

func (s *sender) flush() {
	if len(s.pending) == 0 {
		return
	}
	s.enqueue()
	s.sendNow()
}

// handOver is a flush that leaves the work to sendHandedOver, which the offload thread calls.
func (s *sender) handOver() {
	if len(s.pending) > 0 {
		s.enqueue()
		s.handed.Store(true)
	}
}

func (s *sender) sendHandedOver() {
	if s.handed.Load() && s.handed.Swap(false) {
		s.sendNow()
	}
}

// sendNow encrypts and writes what is queued, or has the writer do it if it may take long.
func (s *sender) sendNow() {
	if s.flushed() > direct || !s.turn.TryLock() {
		s.rouse()
		return
	}
	err := s.encrypt()
	left := err == nil && s.push()
	s.turn.Unlock()
	if err != nil {
		s.fail()
	}
	// Who found it locked in the meantime has roused the writer by himself.
	if left {
		s.rouse()
	}
}

// enqueue hands the pending bytes over to whoever encrypts: a few behind those that wait,
// so that they share a record, more without a copy.
func (s *sender) enqueue() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting.Add(int64(len(s.pending)))
	if n := len(s.queue) - 1; n > 0 && len(s.queue[n])+len(s.pending) <= recordSize {
		s.queue[n] = append(s.queue[n], s.pending...)
		s.pending = s.pending[:0]
		return
	}
	s.queue = append(s.queue, s.pending)
	s.pending = nil
	if n := len(s.spare) - 1; n >= 0 {
		s.pending, s.spare = s.spare[n], s.spare[:n]
	}
}

// push offers the records to the kernel, and reports whether some are left.
func (s *sender) push() (left bool) {
	left, err := s.socket.push()
	if err != nil {
		s.fail()
	}
	return left && err == nil
}

// encrypt makes records of what is queued, at most writeSize at a time. Turn is held.
func (s *sender) encrypt() error {
	s.socket.cork()
	for total := 0; total < writeSize; {
		b := s.next()
		if len(b) == 0 {
			return nil
		}
		if _, err := s.tls.Write(b); err != nil {
			return err
		}
		s.took(len(b))
		total += len(b)
	}
	return nil
}

// next returns the next bytes of the stream, which stay as they are until they are taken.
func (s *sender) next() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.queue) == 0 {
		return nil
	}
	b := s.queue[0][s.taken:]
	return b[:min(recordSize, len(b))]
}

// Spare buffers are few, and not of the largest packets.
const (
	maxSpares = 8
	maxSpare  = 2 << 20 // a piece of a disk has 1 MiB and its headers
)

func (s *sender) took(n int) {
	s.waiting.Add(int64(-n))
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.queue) == 0 { // given up meanwhile
		return
	}
	b := s.queue[0]
	if s.taken += n; s.taken < len(b) {
		return
	}
	s.queue, s.taken = slices.Delete(s.queue, 0, 1), 0
	if cap(b) <= maxSpare && len(s.spare) < maxSpares {
		s.spare = append(s.spare, b[:0])
	}
}

func (s *sender) empty() bool { return len(s.next()) == 0 }

// write is the writer. It ends once done is closed, or all is said after close.
func (s *sender) write(done <-chan struct{}) {
	for {
		select {
		case <-s.kick:
		case <-done:
			return
		}
		s.turn.Lock()
		err := s.drain()
		s.turn.Unlock()
		if err != nil {
			s.fail()
			return
		}
		s.mu.Lock()
		over := s.closing && len(s.queue) == 0
		s.mu.Unlock()
		if over {
			s.goodbye()
			return
		}
	}
}

func (s *sender) drain() error {
	for {
		if err := s.encrypt(); err != nil {
			return err
		}
		if err := s.socket.drain(); err != nil {
			return err
		}
		if s.empty() {
			return nil
		}
	}
}

// close ends the stream behind what is queued.
func (s *sender) close() {
	s.mu.Lock()
	s.closing = true
	s.mu.Unlock()
	s.rouse()
}

func (s *sender) goodbye() {
	s.tls.CloseWrite()
	s.socket.drain()
	unix.Shutdown(s.socket.fd, unix.SHUT_WR)
}

// fail gives up sending. What the peer sent before it died is in the kernel still,
// so Recv goes on: to the end, which must come now.
func (s *sender) fail() {
	s.mu.Lock()
	s.queue, s.taken = nil, 0
	s.mu.Unlock()
	if !s.failed.Swap(true) {
		s.gaveUp()
	}
}
