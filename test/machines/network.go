// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
)

// Cut cuts a machine off from the cluster's network, or connects it again.
func (m *Machine) Cut(cut bool) {
	if m.cut != cut {
		m.cut = cut
		m.cluster.rewire()
	}
}

func (c *Cluster) rewire() {
	var silent []string
	for _, m := range c.Machines {
		if m.silent.Store(m.Off || m.cut); m.silent.Load() {
			silent = append(silent, m.Address)
		}
	}
	c.Etcd.Cut(silent...)
}

// Reaches reports whether packets get from one machine to another.
func (m *Machine) Reaches(to *Machine) bool { return m == to || !m.silent.Load() && !to.silent.Load() }

// endpoint is a process on the network. Its sockets are closed when its life ends.
type endpoint struct {
	machine *Machine
	life    context.Context
}

type listener struct {
	endpoint
	open     context.Context
	close    context.CancelFunc
	accepted chan net.Conn
}

func (l *listener) Addr() net.Addr { return &net.TCPAddr{} }
func (l *listener) Close() error   { l.close(); return nil }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.open.Done():
		return nil, net.ErrClosed
	}
}

// Listen implements system.Network.
func (e endpoint) Listen(_, address string) (net.Listener, error) {
	if e.life.Err() != nil {
		return nil, net.ErrClosed
	}
	l := &listener{endpoint: e, accepted: make(chan net.Conn)}
	l.open, l.close = context.WithCancel(e.life)
	e.machine.cluster.listeners.Store(address, l)
	return l, nil
}

// DialContext implements system.Network.
func (e endpoint) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	refused := &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
	found, exists := e.machine.cluster.listeners.Load(address)
	if !exists || e.life.Err() != nil {
		return nil, refused
	}
	l := found.(*listener)
	if !e.machine.Reaches(l.machine) {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(time.Second): // the first packet is sent again
			return e.DialContext(ctx, network, address)
		}
	}
	near, far := net.Pipe()
	ours, theirs := e.attach(near, l.machine), l.attach(far, e.machine)
	if network == "unix" && l.machine.Busy.Load() {
		theirs.delay = Tick
	}
	select {
	case l.accepted <- theirs:
		return ours, nil
	case <-l.open.Done():
		return nil, errors.Join(refused, ours.Close(), theirs.Close())
	}
}

// conn is one end of a connection. As with TCP, its data and its end wait until the network carries them.
type conn struct {
	net.Conn
	open  context.Context
	close context.CancelFunc
	queue chan []byte
	delay time.Duration // before each write
}

func (e endpoint) attach(pipe net.Conn, to *Machine) *conn {
	const lingerTime = 30 * time.Second
	c := &conn{Conn: pipe, queue: make(chan []byte, 256)}
	c.open, c.close = context.WithCancel(e.life)
	var abandoned atomic.Bool
	context.AfterFunc(c.open, func() {
		_ = pipe.SetReadDeadline(time.Now()) // it fails only if no read can block
		time.AfterFunc(lingerTime, func() { abandoned.Store(true); pipe.Close() })
	})
	go func() {
		defer pipe.Close()
		for c.open.Err() == nil || len(c.queue) > 0 {
			var data []byte
			select {
			case data = <-c.queue:
			case <-c.open.Done():
			}
			for !e.machine.Reaches(to) && !abandoned.Load() {
				time.Sleep(time.Second)
			}
			if len(data) > 0 && e.life.Err() == nil {
				_, _ = pipe.Write(data) // a read shows that the other end is closed
			}
		}
	}()
	return c
}

func (c *conn) Close() error                     { c.close(); return nil }
func (c *conn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *conn) SetWriteDeadline(time.Time) error { return nil }

func (c *conn) Read(b []byte) (n int, err error) {
	if c.open.Err() == nil {
		n, err = c.Conn.Read(b)
	}
	if c.open.Err() != nil {
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *conn) Write(b []byte) (int, error) {
	time.Sleep(c.delay)
	if c.open.Err() != nil {
		return 0, net.ErrClosed
	}
	select {
	case c.queue <- slices.Clone(b):
		return len(b), nil
	case <-c.open.Done():
		return 0, net.ErrClosed
	}
}
