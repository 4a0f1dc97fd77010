// SPDX-License-Identifier: Apache-2.0

package link

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
)

// beat is the UDP socket connected to one peer: the kernel reports ICMP "port
// unreachable" (RFC 1122 §4.1.3.3) as ECONNREFUSED to the next read or write. Go's poller
// doesn't know it (see socket).
type beat struct {
	link          *Link
	fd            int
	local, remote netip.AddrPort
	used, closed  atomic.Bool
	refused       bool // a write has said so; of the caller
	buf           [maxDatagram]byte
	repeater      repeater
}

const maxDatagram = 2048 // bytes; more is cut off

// bindUDP binds a port to hold it. Other sockets of ours may share it afterwards,
// not before: so the kernel can't give us a port that another process holds.
func bindUDP(addr string) (*net.UDPConn, error) {
	c, err := net.ListenPacket("udp", addr)
	if err != nil {
		return nil, err
	}
	u := c.(*net.UDPConn)
	u.SetReadBuffer(1) // the least; nothing is read
	if err := share(u); err != nil {
		u.Close()
		return nil, err
	}
	return u, nil
}

func share(c syscall.Conn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	if outer := raw.Control(func(fd uintptr) { err = sharePort(fd) }); outer != nil {
		return outer
	}
	return err
}

func sharePort(fd uintptr) error {
	return unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1)
}

// beatTo returns the socket from our port at local to the peer's at remote: the
// last one if it is that, since of two that are alike only one would be given
// what arrives.
func (l *Link) beatTo(local, remote netip.AddrPort) (*beat, error) {
	l.mu.Lock()
	n := len(l.beats)
	if n > 0 && l.beats[n-1].local == local && l.beats[n-1].remote == remote {
		defer l.mu.Unlock()
		return l.beats[n-1], nil
	}
	l.mu.Unlock()
	d := net.Dialer{
		LocalAddr: net.UDPAddrFromAddrPort(local),
		Control: func(_, _ string, c syscall.RawConn) (err error) {
			if outer := c.Control(func(fd uintptr) { err = sharePort(fd) }); outer != nil {
				return outer
			}
			return err
		},
	}
	c, err := d.DialContext(context.Background(), "udp", remote.String())
	if err != nil {
		return nil, err
	}
	b := &beat{link: l, local: local, remote: remote}
	if b.fd, err = takeOver(c.(*net.UDPConn)); err != nil {
		c.Close()
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.beats = append(l.beats, b)
	return b, nil
}

// unmap returns an address as other sockets print it.
func unmap(a net.Addr) netip.AddrPort {
	var ap netip.AddrPort
	switch a := a.(type) {
	case *net.TCPAddr:
		ap = a.AddrPort()
	case *net.UDPAddr:
		ap = a.AddrPort()
	}
	return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
}

// spare closes b if no connection has used it.
func (b *beat) spare() {
	if !b.used.Load() {
		b.close()
	}
}

// next returns the next datagram, ECONNREFUSED for an unreachable port, or another error
// if there is nothing: no route, say, which proves nothing about the peer.
func (b *beat) next() ([]byte, error) {
	if b.refused {
		b.refused = false
		return nil, unix.ECONNREFUSED
	}
	n, err := unix.Read(b.fd, b.buf[:])
	if err != nil {
		return nil, err
	}
	return bytes.Clone(b.buf[:n]), nil
}

// send sends a datagram or drops it.
func (b *beat) send(p []byte) {
	if b.try(p) == unix.ECONNREFUSED {
		// The kernel told us of an earlier one, instead of sending this.
		b.refused = true
		b.try(p)
	}
}

func (b *beat) try(p []byte) error {
	_, err := unix.SendmsgN(b.fd, p, nil, nil, unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL)
	return err
}

func (b *beat) close() {
	if b.closed.Swap(true) {
		return
	}
	b.repeater.stop()
	unix.Close(b.fd)
	b.link.mu.Lock()
	defer b.link.mu.Unlock()
	b.link.beats = slices.DeleteFunc(b.link.beats, func(other *beat) bool { return other == b })
}
