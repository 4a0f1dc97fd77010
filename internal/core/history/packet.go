// SPDX-License-Identifier: Apache-2.0

package history

import (
	"encoding/binary"
	"errors"
	"net/netip"

	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

// Host stands for an IP address. It is the address itself for IPv4, and a hash for IPv6. 0 stands for no single host.
type Host uint32

// HostOf returns the Host of an address.
func HostOf(ip netip.Addr) Host {
	if ip.IsUnspecified() {
		return 0
	}
	b := ip.As16()
	if ip.Is4() {
		return Host(binary.BigEndian.Uint32(b[12:]))
	}
	return Host(hashOf(hashBasis, b[:]))
}

// Packet is the note of an IP packet that a guest has sent or received. The sender's note matches the receiver's, also if the
// network has split or merged TCP segments on the way.
type Packet struct {
	Entry    event.Seq // a replay up to this entry has received it, or has sent it
	From, To Host
	Flow     uint32 // a hash of the TCP ports, or of the beginning of any other packet
	Ack      uint32 // of TCP
	End      uint32 // the TCP sequence number after the segment
	Size     uint32 // how many sequence numbers the segment takes
	Sent     bool
}

// PacketOf returns the note of a frame, without its Entry and its direction. It reports false if the frame does not begin an IP packet.
func PacketOf(f event.Frame) (p Packet, ok bool) {
	at, etherType := packet.SkipTags(f.Data)
	ip, ok := packet.ParseIP(f.Data[at:])
	if !ok || etherType != packet.TypeOf(ip.From) {
		return p, false
	}
	for ip.SkipExtension() {
	}
	end := min(ip.End, len(ip.Bytes))
	if f.Offload.GSOSize > 0 {
		end = len(ip.Bytes)
	}
	if ip.Offset > 0 || end < ip.Start+packet.UDPLen {
		return p, false
	}
	p.From = HostOf(ip.From)
	if toGroup := f.Data[0]&1 != 0; !toGroup {
		p.To = HostOf(ip.To)
	}
	if body := ip.Bytes[ip.Start:end]; ip.Protocol == packet.TCP && len(body) >= packet.TCPLen {
		p.readSegment(body)
	} else {
		p.Flow = hashMessage(&ip, body)
	}
	return p, true
}

func (p *Packet) readSegment(b []byte) {
	flags, header := packet.TCPHeader(b)
	named := b[:4]
	if flags&packet.SYN != 0 { // an earlier connection may have had the same ports
		named = b[:8]
	}
	p.Flow, p.Size = hashOf(hashBasis+uint32(flags&packet.RST), named), uint32(max(len(b)-header, 0))
	if flags&packet.FIN != 0 {
		p.Size++
	}
	p.End, p.Ack = binary.BigEndian.Uint32(b[4:])+p.Size, binary.BigEndian.Uint32(b[8:])
}

// hashMessage leaves out the checksum, which a card may have yet to finish.
func hashMessage(ip *packet.IP, b []byte) uint32 {
	const enough = 48
	sum, checksum := hashBasis+uint32(ip.Protocol), min(packet.ChecksumAt(ip.Protocol), len(b)-2)
	if ip.From.Is4() {
		sum = hashOf(sum, ip.Bytes[4:6]) // the identification
	}
	return hashOf(hashOf(sum, b[:checksum]), b[checksum+2:min(len(b), enough)])
}

const hashBasis uint32 = 2166136261

// hashOf continues an FNV-1a hash. Package hash/fnv would allocate for each packet.
func hashOf(sum uint32, b []byte) uint32 {
	for _, c := range b {
		sum = (sum ^ uint32(c)) * 16777619
	}
	return sum
}

// The encoding of notes is a byte with its version, and seven numbers for each packet. Most are relative to the previous packet
// of the flow, so that they compress well.
const (
	notesVersion = 1
	noteSize     = 7 * 4
	// maxNotes is how many packets a chunk can describe.
	maxNotes = fullBatch / noteSize
)

// recentPackets has the last packet of some flows.
type recentPackets [64]Packet

func encodePackets(list []Packet, entry event.Seq) []byte {
	var recent recentPackets
	b := append(make([]byte, 0, 1+len(list)*noteSize), notesVersion)
	for _, p := range list {
		last, size := &recent[p.Flow%uint32(len(recent))], p.Size<<1
		if p.Sent {
			size++
		}
		for _, n := range [...]uint32{uint32(p.Entry - entry), p.Flow, size, uint32(p.From ^ last.From), uint32(p.To ^ last.To), p.Ack - last.Ack, p.End - p.Size - last.End} {
			b = binary.LittleEndian.AppendUint32(b, n)
		}
		*last, entry = p, p.Entry
	}
	return b
}

func decodePackets(b []byte, entry event.Seq) (list []Packet, err error) {
	if b[0] != notesVersion || (len(b)-1)%noteSize != 0 {
		return nil, errors.New("the notes of its packets are invalid")
	}
	var recent recentPackets
	for b = b[1:]; len(b) > 0; b = b[noteSize:] {
		number := func(i int) uint32 { return binary.LittleEndian.Uint32(b[4*i:]) }
		entry += event.Seq(int32(number(0)))
		p := Packet{Entry: entry, Flow: number(1), Size: number(2) >> 1, Sent: number(2)&1 != 0}
		last := &recent[p.Flow%uint32(len(recent))]
		p.From, p.To, p.Ack, p.End = last.From^Host(number(3)), last.To^Host(number(4)), last.Ack+number(5), last.End+number(6)+p.Size
		*last, list = p, append(list, p)
	}
	return list, nil
}
