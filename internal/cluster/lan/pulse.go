// SPDX-License-Identifier: Apache-2.0

package lan

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"slices"
	"syscall"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"tandem/internal/core/vswitch"
	"tandem/internal/host/route"
)

// Pulse is a sign of life that passes routers, unlike a test frame. It is a UDP packet from one server to another, with pulseMagic
// and a value that only the cluster's machines can know. It gets no answer. The socket sees it before the receiver's firewall does.
type Pulse [32]byte

const pulseMagic = "tpls"

// pulseAt has where the data of a UDP packet begins in a frame, for IPv4 and for IPv6.
var pulseAt = [2]uint32{14 + 20 + 8, 14 + 40 + 8}

// pulseFilter ends the socket's filter.
var pulseFilter = []bpf.Instruction{
	bpf.LoadAbsolute{Off: pulseAt[0], Size: 4},
	bpf.JumpIf{Val: binary.BigEndian.Uint32([]byte(pulseMagic)), SkipTrue: 2},
	bpf.LoadAbsolute{Off: pulseAt[1], Size: 4},
	bpf.JumpIf{Val: binary.BigEndian.Uint32([]byte(pulseMagic)), SkipFalse: 1},
	bpf.RetConstant{Val: vswitch.MaxFrame},
	bpf.RetConstant{Val: 0},
}

func parsePulse(frame []byte) (_ Pulse, ok bool) {
	for _, at := range pulseAt {
		if data, is := bytes.CutPrefix(frame[min(int(at), len(frame)):], []byte(pulseMagic)); is && len(data) >= len(Pulse{}) {
			return Pulse(data), true
		}
	}
	return Pulse{}, false
}

// exitToward returns the device on which the network would ask for an address, and this machine's address there. That has the same IP
// version if possible. It is zero if neither that device nor the loopback device has one.
func exitToward(ip netip.Addr) (device string, own netip.Addr) {
	network, _ := route.Survey() // without it, there is no device
	d, _ := network.Uplink(ip)
	usableOn := func(d route.Device) []netip.Prefix {
		return slices.DeleteFunc(slices.Clone(d.Subnets), func(p netip.Prefix) bool { return !p.Addr().IsGlobalUnicast() || p.Addr() == ip })
	}
	usable := usableOn(d)
	for _, other := range network.Devices {
		if len(usable) == 0 && d.Name != "" && other.Loopback { // as with unnumbered BGP
			usable = usableOn(other)
		}
	}
	if len(usable) == 0 {
		return "", netip.Addr{}
	}
	at := slices.IndexFunc(usable, func(p netip.Prefix) bool { return p.Addr().Is4() == ip.Is4() })
	return d.Name, usable[max(0, at)].Addr()
}

// AddressToward returns this machine's address on the network that leads to a host, or a zero one. A name stands for the default route.
func AddressToward(host string) netip.Addr {
	ip, err := netip.ParseAddr(host)
	if err != nil {
		ip = netip.IPv4Unspecified()
	}
	_, own := exitToward(ip)
	return own
}

// SendPulse sends a pulse through the uplink, even if the cluster's own network has a route to the receiver.
func SendPulse(to netip.Addr, p Pulse) {
	device, from := exitToward(to)
	if !from.IsValid() {
		return
	}
	d := net.Dialer{LocalAddr: &net.UDPAddr{IP: from.AsSlice()}, Control: func(_, _ string, c syscall.RawConn) (err error) {
		closed := c.Control(func(fd uintptr) { err = unix.BindToDevice(int(fd), device) })
		return errors.Join(closed, err)
	}}
	if conn, err := d.Dial("udp", netip.AddrPortFrom(to, vswitch.EchoPort).String()); err == nil {
		_, _ = conn.Write(append([]byte(pulseMagic), p[:]...)) // it may be lost like any packet
		conn.Close()
	}
}
