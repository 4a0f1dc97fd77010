// SPDX-License-Identifier: Apache-2.0

package vswitch

import (
	"bytes"
	"net/netip"
	"slices"

	"tandem/internal/machine/packet"
)

// Echo is a test frame. A copy of a VM sends it through its own tap, and the daemon of another machine sends it back.
//
// It is a UDP packet, so that it meets the same firewalls as the guest's traffic. Its destination is a link-local
// multicast address for experiments (RFC 4727), which every IP stack drops without an answer, and its source is
// in the part of 169.254.0.0/16 that no host may have (RFC 3927 §2.1). The payload is echoMagic, 1 in a
// reply, the length of Host, Host, and zeros.
type Echo struct {
	To, From MAC
	Reply    bool
	Host     string // the name of the machine that has sent it, at most 63 bytes
	Size     int    // of the IP packet; at least as large as its contents
}

// The addresses of every Echo.
var (
	EchoSource = [4]byte{169, 254, 0, 1}
	EchoGroup  = [4]byte{224, 0, 0, 254}
)

// EchoPort is the UDP port of an Echo.
const EchoPort = 7372

// SmallEcho is a Size that holds any name, and that every LAN carries.
const SmallEcho = 128

const echoMagic = "tandem echo 1"

// Frame encodes the Echo.
func (e Echo) Frame() []byte {
	var reply byte
	if e.Reply {
		reply = 1
	}
	data := slices.Concat([]byte(echoMagic), []byte{reply, byte(len(e.Host))}, []byte(e.Host))
	data = append(data, make([]byte, max(0, e.Size-packet.IPv4Len-packet.UDPLen-len(data)))...)
	m := packet.Datagram{From: netip.AddrPortFrom(netip.AddrFrom4(EchoSource), EchoPort), To: netip.AddrPortFrom(netip.AddrFrom4(EchoGroup), EchoPort), Data: data}.Message()
	m.Hops = 1
	return m.Frame(e.To, e.From)
}

// ParseEcho reads a frame, which may have a VLAN tag. It is cheap for frames of any other kind.
func ParseEcho(frame []byte) (e Echo, ok bool) {
	p, ok := parseIP(frame)
	if !ok || p.To != netip.AddrFrom4(EchoGroup) || p.End > len(p.Bytes) {
		return e, false
	}
	d, _ := p.Datagram()
	b, ok := bytes.CutPrefix(d.Data, []byte(echoMagic))
	if !ok || len(b) < 2 || int(b[1]) > min(len(b)-2, 63) {
		return e, false
	}
	return Echo{To: MAC(frame), From: MAC(frame[6:]), Reply: b[0] == 1, Host: string(b[2:][:b[1]]), Size: p.End}, true
}
