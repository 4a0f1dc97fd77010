// SPDX-License-Identifier: Apache-2.0

package link

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/core/world"
	"tandem/internal/host/offload"
)

// conn is one connection to the peer, from the verdict of the handshake on. The caller of
// Recv reads it. A writer helps Flush, and after a hangup a goroutine sees to its end.
type conn struct {
	link   *Link
	tls    *tls.Conn
	socket *socket
	peer   identity
	who    world.Peer // of a dialer, on the listener's side
	name   string     // its address
	key    [32]byte
	beat   *beat
	out    sender

	ahead   readAhead
	packets packetReader
	more    bool         // TLS may hold what was not asked for yet, or the socket
	until   atomic.Int64 // when it ends if nothing more comes, from the link's birth; 0: never

	over    atomic.Bool   // it ended by itself
	done    chan struct{} // closed to end the writer
	written chan struct{} // closed once that has ended
	ended   chan struct{} // closed when the socket is
}

func newConn(l *Link, t *tls.Conn, s *socket) *conn {
	c := &conn{
		link: l, tls: t, socket: s, name: s.RemoteAddr().String(),
		more: true, done: make(chan struct{}), written: make(chan struct{}), ended: make(chan struct{}),
	}
	c.out.tls, c.out.socket, c.out.kick = t, s, make(chan struct{}, 1)
	c.ahead.queue = offload.NewQueue[arrival](maxAhead)
	c.out.gaveUp = func() { c.expire(lingerTime) }
	return c
}

// start announces the connection and lets it run.
func (c *conn) start() error {
	l := c.link
	if err := c.socket.goLive(c.out.rouse); err != nil {
		c.abandon()
		return err
	}
	c.beat.used.Store(true)
	l.wg.Go(func() {
		defer close(c.written)
		c.out.write(c.done)
	})
	if !l.announce(news{conn: c}) { // closed in the meantime
		c.beat.close()
		l.wg.Go(c.end)
	}
	return nil
}

// abandon gives up what was admitted and can't start.
func (c *conn) abandon() {
	c.link.leave(c)
	c.beat.spare()
	c.socket.TCPConn.Close()
}

// next returns the next packet, or EAGAIN. For a packet that is here already it makes no
// system call, and one otherwise.
func (c *conn) next() (b []byte, err error) {
	for {
		if c.more {
			b, err = c.packets.next(c.tls)
			if c.more = err == nil; !errors.Is(err, syscall.EAGAIN) {
				return b, err
			}
		}
		if err = c.socket.fill(); err != nil {
			break
		}
		c.more = true
	}
	if until := c.until.Load(); until != 0 && errors.Is(err, syscall.EAGAIN) && time.Since(c.link.born) >= time.Duration(until) {
		err = errGivenUp
	}
	return nil, err
}

var errGivenUp = errors.New("the connection accepts no more data, or the peer has replaced it with a new one")

// expire ends the connection after d unless it ends before. What comes in the meantime
// is heard.
func (c *conn) expire(d time.Duration) {
	if c.until.CompareAndSwap(0, int64(time.Since(c.link.born)+d)) {
		time.AfterFunc(d, c.link.loop.Wake)
	}
}

// hangup lets what was flushed leave and ends the connection behind it. A socket that is
// closed with something unread is reset, and our last words with it: so what the peer
// says is read on until its host has them.
func (c *conn) hangup() {
	defer c.end()
	c.out.close()
	b := make([]byte, recordSize)
	for ended := time.Now().Add(lingerTime); time.Now().Before(ended) && !c.socket.said(); {
		switch _, err := c.tls.Read(b); {
		case err == nil:
		case !errors.Is(err, syscall.EAGAIN):
			return
		case c.socket.fill() != nil:
			c.socket.await(unix.POLLIN, 2)
		}
	}
}

// end gives up the socket. Nobody but the writer may use it any more.
func (c *conn) end() {
	close(c.done)
	unix.Shutdown(c.socket.fd, unix.SHUT_RDWR) // the writer may wait for it
	<-c.written
	unix.Close(c.socket.fd)
	c.link.leave(c)
	close(c.ended)
}

func (c *conn) explainEnd(err error) error {
	switch {
	case err == io.EOF:
		err = errors.New("the peer closed the connection")
	case errors.Is(err, io.ErrUnexpectedEOF):
		err = errors.New("the peer's process ended in the middle of a packet")
	case errors.Is(err, syscall.ECONNRESET):
		err = errors.New("the peer's process is gone: connection reset")
	}
	return fmt.Errorf("channel to %s: %w", c.name, err)
}
