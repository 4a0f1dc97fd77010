// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/waiter"
)

// Large buffers for each of maxFlowsTCP connections would take many gigabytes if their readers stalled. So a connection begins
// with small ones, and only maxLarge get large ones: half of those at once, and the others when they have carried bulkBytes.
const (
	maxLarge  = 1024
	bulkBytes = 64 << 10
	smallCopy = 2 << 10
)

// buffers are those of the stack for one connection, in bytes.
type buffers struct{ receive, send int }

var smallBuffers = buffers{32 << 10, 16 << 10}

// guestConn is the stack's end of a connection with a guest.
type guestConn struct {
	*gonet.TCPConn
	ep     tcpip.Endpoint
	events *waiter.Queue
}

// newGuestConn turns on the keepalives that find a guest which was deleted, or has forgotten the connection.
func newGuestConn(wq *waiter.Queue, ep tcpip.Endpoint) guestConn {
	idle, interval := tcpip.KeepaliveIdleOption(keepaliveIdle), tcpip.KeepaliveIntervalOption(15*time.Second)
	_, _ = ep.SetSockOpt(&idle), ep.SetSockOpt(&interval) // TCP accepts both
	ep.SocketOptions().SetKeepAlive(true)
	c := guestConn{gonet.NewTCPConn(wq, ep), ep, wq}
	c.resize(smallBuffers)
	return c
}

const (
	keepaliveIdle = time.Minute
	drainTime     = 10 * time.Second
	orphanTime    = 5 * time.Minute // for a peer to take the rest of what a guest has sent before it closed
)

func (c guestConn) hasFailed() bool { return tcp.EndpointState(c.ep.State()) == tcp.StateError }

// resize also turns off the stack's own tuning of the buffers.
func (c guestConn) resize(b buffers) {
	c.ep.SocketOptions().SetReceiveBufferSize(int64(b.receive), true)
	c.ep.SocketOptions().SetSendBufferSize(int64(b.send), true)
}

// stream is the host's end of a connection: TCP or a Unix socket.
type stream interface {
	net.Conn
	CloseWrite() error
}

// relay joins a connection of the host with one of a guest.
type relay struct {
	*gateway
	host    stream
	guest   guestConn
	isLarge atomic.Bool
}

// join copies both ways until both have ended. It passes the end of one direction on as such, and a broken connection as a reset.
func (g *gateway) join(host stream, guest guestConn) {
	r := &relay{gateway: g, host: host, guest: guest}
	defer r.close()
	defer context.AfterFunc(g.ctx, r.abort)()
	if len(g.large) < maxLarge/2 {
		r.enlarge()
	}
	gone := make(chan struct{})
	hangUp := sync.OnceFunc(func() { r.limitWriting(); close(gone) })
	entry := waiter.NewFunctionEntry(waiter.EventHUp|waiter.EventErr, func(waiter.EventMask) { hangUp() })
	guest.events.EventRegister(&entry)
	defer guest.events.EventUnregister(&entry)

	down := make(chan struct{})
	var hostEnded, broken atomic.Bool
	go func() {
		defer close(down)
		err := r.copy(guest, host)
		if hostEnded.Store(true); err != nil || broken.Load() || guest.CloseWrite() != nil {
			r.drainAndAbort()
		}
	}()
	if r.copy(host, guest) != nil || host.CloseWrite() != nil {
		broken.Store(true)
		end := time.Now() // a host that has reset the connection may have answered first
		if !guest.hasFailed() {
			end = end.Add(drainTime)
		}
		_, _ = host.SetReadDeadline(end), guest.SetWriteDeadline(end) // the other direction may have closed them
		<-down
		r.drainAndAbort()
		return
	}
	select { // Nobody reads from the guest any more, and a peer that neither sends nor closes would keep the connection for ever.
	case <-down:
	case <-gone:
		if !hostEnded.Load() {
			host.Close() // the kernel still delivers what the guest has sent
		}
		<-down
	}
}

// limitWriting keeps a peer that does not read from holding a connection which the guest has left.
func (r *relay) limitWriting() {
	end := time.Now()
	if !r.guest.hasFailed() {
		end = end.Add(orphanTime)
	}
	_ = r.host.SetWriteDeadline(end) // it may be closed already
}

// drainAndAbort lets the guest have what the host has sent before the connection broke.
func (r *relay) drainAndAbort() {
	r.guest.ep.SocketOptions().SetSendBufferSize(1, true) // so it is writable only when all is acknowledged
	for end := time.Now().Add(drainTime); r.guest.ep.Readiness(waiter.WritableEvents) == 0 && time.Now().Before(end); {
		time.Sleep(5 * time.Millisecond)
	}
	r.abort()
}

// copy carries one direction to its end.
func (r *relay) copy(to io.Writer, from io.Reader) error {
	to = struct{ io.Writer }{to} // a socket's ReadFrom would use a buffer of its own
	for small := make([]byte, smallCopy); !r.isLarge.Load(); r.enlarge() {
		if n, err := io.CopyBuffer(to, io.LimitReader(from, bulkBytes), small); err != nil || n < bulkBytes {
			return err
		}
	}
	_, err := io.Copy(to, from)
	return err
}

// enlarge gives the connection large buffers for the rest of its life, if there are any.
func (r *relay) enlarge() {
	switch {
	case !take(r.large):
	case r.isLarge.Swap(true): // the other direction was first
		give(r.large)
	default:
		r.guest.resize(r.largeBuffers)
	}
}

func (r *relay) abort() {
	reset(r.host)
	r.link.aborting.Lock()
	defer r.link.aborting.Unlock()
	r.guest.ep.Abort()
}

func (r *relay) close() {
	r.guest.Close()
	r.host.Close()
	if r.isLarge.Load() {
		give(r.large)
	}
}

// reset closes a connection as one that broke.
func reset(c stream) {
	if t, ok := c.(*net.TCPConn); ok {
		_ = t.SetLinger(0) // it may be closed already
	}
	c.Close()
}
