// SPDX-License-Identifier: Apache-2.0

package paths

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// A large probe fills a packet of the smaller MTU of the two hosts' interfaces. Ethernet's usual MTU stands for one that is not known.
const (
	headers     = 48 // of IPv6 and UDP
	usualSize   = 1500 - headers
	largestSize = 9216 - headers
)

// socket sends and receives the probes of one network.
type socket struct {
	*net.UDPConn
	device int // the index of the interface that it is bound to, or 0
	large  int // bytes in a large probe
}

// reopen returns a socket for an address, which is the old socket if that still fits. A bound socket uses only the interface that
// has the address, whatever the routes say. After an error, the old socket is closed.
func reopen(old *socket, at netip.AddrPort, bound bool) (*socket, error) {
	if old != nil && !bound {
		return old, nil
	}
	s := &socket{large: usualSize}
	device, err := interfaceOf(at.Addr())
	if err == nil {
		s.large = max(min(largestSize, device.MTU-headers), sizedSize)
		if bound {
			s.device = device.Index
		}
	}
	if old != nil {
		if old.device == s.device && old.large == s.large {
			return old, nil
		}
		old.Close()
	}
	if err != nil && bound {
		return nil, err
	}
	config := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) (err error) {
		if !bound {
			return nil
		}
		closed := c.Control(func(fd uintptr) { err = unix.BindToDevice(int(fd), device.Name) })
		return errors.Join(closed, err)
	}}
	conn, err := config.ListenPacket(context.Background(), "udp", at.String())
	if err != nil {
		return nil, err
	}
	s.UDPConn = conn.(*net.UDPConn)
	return s, nil
}

// send never waits: packets for a neighbour that does not answer fill the socket's buffer.
func (s *socket) send(b []byte, to netip.AddrPort) {
	var addr unix.Sockaddr = &unix.SockaddrInet6{Port: int(to.Port()), Addr: to.Addr().As16()}
	if to.Addr().Is4() {
		addr = &unix.SockaddrInet4{Port: int(to.Port()), Addr: to.Addr().As4()}
	}
	if raw, err := s.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.Sendto(int(fd), b, unix.MSG_DONTWAIT, addr) }) // a failure shows as a missing answer
	}
}

func interfaceOf(ip netip.Addr) (net.Interface, error) {
	all, err := net.Interfaces()
	if err != nil {
		return net.Interface{}, err
	}
	for _, device := range all {
		addresses, _ := device.Addrs()
		if slices.ContainsFunc(addresses, func(a net.Addr) bool { n, ok := a.(*net.IPNet); return ok && n.IP.Equal(ip.AsSlice()) }) {
			return device, nil
		}
	}
	return net.Interface{}, fmt.Errorf("no interface has the address %s: configure it, and keep it while the interface has no carrier", ip)
}
