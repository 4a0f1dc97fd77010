// SPDX-License-Identifier: Apache-2.0

package vswitch

import "tandem/internal/machine/packet"

// Carrier says how a frame carries data.
type Carrier uint8

const (
	// NoData is a TCP segment that only acknowledges: it has no data, and neither opens nor closes its connection.
	NoData Carrier = iota
	// Datagram is UDP, where many requests may have the same addresses and ports.
	Datagram
	// Stream is any other frame.
	Stream
)

// Flow returns a hash of the connection that a frame belongs to, which is the same in both
// directions. Connections with nearby ports differ in the hash's low bits.
func Flow(b []byte) (hash uint32, c Carrier) {
	if len(b) < packet.EthernetLen {
		return 0, NoData
	}
	at, etherType := packet.SkipTags(b)
	p, ok := packet.ParseIP(b[at:])
	if !ok || etherType != packet.TypeOf(p.From) {
		return 0, Stream
	}
	from, to := p.From.As16(), p.To.As16()
	hash = be.Uint32(from[12:]) ^ be.Uint32(to[12:])
	if p.Protocol == packet.UDP {
		return hash, Datagram
	}
	if p.Protocol != packet.TCP || len(p.Bytes) < p.Start+packet.TCPLen {
		return hash, Stream
	}
	// Linux gives even ports to connect(2), so the lowest bit says little and is moved up.
	fromPort, toPort := packet.Ports(p.Bytes[p.Start:])
	sum := uint32(fromPort) + uint32(toPort)
	hash += sum>>1 + sum&1<<5
	const control = packet.ACK | packet.RST | packet.SYN | packet.FIN
	if flags, length := packet.TCPHeader(p.Bytes[p.Start:]); flags&control == packet.ACK && p.Start+length == p.End {
		return hash, NoData
	}
	return hash, Stream
}
