// SPDX-License-Identifier: Apache-2.0

package route

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/core/vswitch"
	"tandem/internal/machine/packet"
)

// A probe is a UDP packet to the guest's address that takes the clients' path. It has probeMagic, a probeKind, and padding
// that comes back unchanged.
const (
	ProbePort  = vswitch.EchoPort
	probeMagic = "tandem probe"
	smallProbe = 32 // bytes of UDP data
)

type probeKind byte

const (
	probeRequest probeKind = iota + 1
	probeReply
	probeConfirmation // says that the reply has arrived
	probeBeacon       // only shows the primary by which way packets arrive
)

func isProbe(d packet.Datagram) bool {
	return d.To.Port() == ProbePort && len(d.Data) > len(probeMagic) && len(d.Data) <= maxMTU && bytes.HasPrefix(d.Data, []byte(probeMagic))
}

// refusesReply reports whether a packet is the ICMP error of a machine that has stopped waiting for the reply to its probe. The guest
// has not sent that reply, so its firewall would count the error as a stranger's packet.
func refusesReply(p packet.IP) bool {
	const unreachable4, unreachable6, icmpLen = 3, 1, 8
	protocol, kind := byte(packet.ICMP), byte(unreachable4)
	if p.To.Is6() {
		protocol, kind = packet.ICMPv6, unreachable6
	}
	b, quoted := p.Payload(), icmpLen+headerLen(p.To)+packet.UDPLen
	return p.Protocol == protocol && len(b) > quoted && b[0] == kind && bytes.HasPrefix(b[quoted:], []byte(probeMagic))
}

func newProbe(kind probeKind, size int) []byte {
	b := append([]byte(probeMagic), byte(kind))
	b = append(b, rand.Text()...)[:smallProbe]
	return append(b, make([]byte, max(0, size-smallProbe))...)
}

// Errors of Ask.
var (
	ErrSilent   = errors.New("there is no answer")
	ErrNoWay    = errors.New("this machine has no route to the address")
	ErrFirewall = errors.New("this machine's firewall drops the probes")
)

// Ask returns nil if a routed guest answers at an address within the time wait. The probe and its reply have size bytes, or are
// small if size is 0.
func Ask(ctx context.Context, ip netip.Addr, size int, wait time.Duration) error {
	if IsOwn(ip) {
		return fmt.Errorf("%w, because it has that address itself", ErrNoWay)
	}
	conn, err := dial(ctx, ip, "")
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNoWay, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	size = min(size, pathMTU(conn, ip)) - headerLen(ip) - packet.UDPLen
	const tries = 2
	probe := newProbe(probeRequest, size)
	want := bytes.Clone(probe)
	want[len(probeMagic)] = byte(probeReply)
	for range tries {
		if _, err := conn.Write(probe); errors.Is(err, unix.EPERM) { // other errors are about earlier packets
			return ErrFirewall
		}
		if awaitReply(conn, want, time.Now().Add(wait/tries)) {
			_, _ = conn.Write(newProbe(probeConfirmation, 0)) // it may be lost like any packet
			return nil
		}
	}
	return ErrSilent
}

// pathMTU returns the size of the largest packet that a socket sends in one piece.
func pathMTU(conn net.Conn, ip netip.Addr) (mtu int) {
	level, option := unix.IPPROTO_IP, unix.IP_MTU
	if ip.Is6() {
		level, option = unix.IPPROTO_IPV6, unix.IPV6_MTU
	}
	if udp, ok := conn.(*net.UDPConn); ok {
		if raw, err := udp.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { mtu, _ = unix.GetsockoptInt(int(fd), level, option) }) // after an error the probe is small
		}
	}
	return mtu
}

func awaitReply(conn net.Conn, want []byte, deadline time.Time) bool {
	got := make([]byte, len(want)+1)
	for conn.SetReadDeadline(deadline) == nil && time.Now().Before(deadline) {
		if n, _ := conn.Read(got); bytes.Equal(got[:n], want) {
			return true
		}
	}
	return false
}

// Beacon sends a packet to an address through an uplink, even if the guest runs on this server.
func Beacon(ip netip.Addr, uplink string) {
	if conn, err := dial(context.Background(), ip, uplink); err == nil {
		_, _ = conn.Write(newProbe(probeBeacon, 0)) // the primary reports what arrives
		conn.Close()
	}
}

func dial(ctx context.Context, ip netip.Addr, device string) (net.Conn, error) {
	d := net.Dialer{Control: func(_, _ string, c syscall.RawConn) (err error) {
		closed := c.Control(func(fd uintptr) {
			if device != "" {
				err = unix.BindToDevice(int(fd), device)
			}
		})
		return errors.Join(closed, err)
	}}
	return d.DialContext(ctx, "udp", netip.AddrPortFrom(ip, ProbePort).String())
}
