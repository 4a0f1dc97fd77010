// SPDX-License-Identifier: Apache-2.0

package e1000e

import (
	"tandem/internal/machine/bus"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

const (
	tctlEnable = 1 << 1

	// Bits of a descriptor's command byte (§7.2.10, §7.2.11).
	cmdEndOfFrame = 1 << 0
	cmdSegment    = 1 << 2 // in a legacy descriptor: insert a checksum
	cmdReport     = 1 << 3
	cmdExtended   = 1 << 5
	cmdTag        = 1 << 6

	contextTCP  = 1 << 0 // in that of a context
	contextIPv4 = 1 << 1

	optionIP        = 1 << 0 // which checksums a data descriptor asks for
	optionTransport = 1 << 1

	extendedStamp = 1 << 4 // beside the status of a data descriptor

	maxFrame = 65535 + packet.EthernetLen
	// maxBurst is how many bytes one store may send. Further frames are dropped, so that a driver can't fill the
	// host's memory.
	maxBurst = 16 << 20
)

// descriptor is a copy of a transmit descriptor, with its address.
type descriptor struct {
	bytes [descriptorSize]byte
	at    uint64
}

func (d *descriptor) has(command byte) bool { return d.bytes[11]&command != 0 }
func (d *descriptor) isContext() bool       { return d.has(cmdExtended) && d.bytes[10]>>4 == 0 }

// segmenting is 1 if an extended descriptor is about segmentation, and otherwise 0.
func (d *descriptor) segmenting() uint8 { return bus.Bit[uint8](d.has(cmdSegment), 1) }

// length is that of the descriptor's buffer.
func (d *descriptor) length() int {
	switch {
	case d.isContext():
		return 0
	case d.has(cmdExtended):
		return int(le.Uint32(d.bytes[8:]) & 0xf_ffff)
	}
	return int(le.Uint16(d.bytes[8:]))
}

// context is a descriptor that says where the headers and checksums of the following frames are (§7.2.10.2).
type context [descriptorSize]byte

// span is where a checksum is stored, and the bytes that it covers. The last one is 0 for the end of the frame.
type span struct{ first, field, last int }

func (c *context) ip() span        { return span{int(c[0]), int(c[1]), int(le.Uint16(c[2:]))} }
func (c *context) transport() span { return span{int(c[4]), int(c[5]), int(le.Uint16(c[6:]))} }

// transmit sends the whole frames in a queue. The descriptors of an incomplete frame stay there.
func (d *Device) transmit(queue uint64) {
	r, registers := &d.registers, txRing+queue*ringStride
	q := r.ring(registers)
	if !r.has(regTCTL, tctlEnable) || q.available() == 0 {
		return
	}
	var causes uint32
	for room := maxBurst; d.fetch(&q); {
		room -= d.send(&d.contexts[queue], room)
		for i := range d.descriptors {
			if e := &d.descriptors[i]; e.has(cmdReport) {
				e.bytes[12] = e.bytes[12]&0xf0 | done
				bus.Publish(d.mem, e.at+12, e.bytes[12:14], 0)
				causes |= causeSent | causeTxQueue<<queue
			}
		}
		r.set(registers+ringHead, q.head)
		causes |= bus.Bit[uint32](q.available() == 0, causeTxEmpty)
	}
	d.raise(causes)
}

// fetch copies the descriptors of the next frame, or one context. It reports false if they are not all there.
func (d *Device) fetch(q *ring) bool {
	for d.descriptors = d.descriptors[:0]; q.available() > 0; {
		d.descriptors = append(d.descriptors, descriptor{at: q.take(1)})
		switch e := &d.descriptors[len(d.descriptors)-1]; {
		case !d.mem.Read(e.at, e.bytes[:]):
			return false
		case e.isContext() && len(d.descriptors) == 1, !e.isContext() && e.has(cmdEndOfFrame):
			return true
		}
	}
	return false
}

// send emits the frame of the fetched descriptors if it has at most room bytes, and returns how many it has copied.
func (d *Device) send(contexts *[2]context, room int) (size int) {
	for i := range d.descriptors {
		e := &d.descriptors[i]
		if size += e.length(); e.isContext() {
			contexts[e.segmenting()] = e.bytes
		}
	}
	first, last := &d.descriptors[0], &d.descriptors[len(d.descriptors)-1]
	if first.isContext() {
		return 0
	}
	if !d.link && !d.loopsBack() || size < packet.EthernetLen || size > min(room, maxFrame) {
		d.stats.TxDropped++
		return 0
	}
	whole := d.arena.Take(tagSize + size)
	f := event.Frame{Data: whole[tagSize:]}
	if !d.gather(f.Data) || !offload(&f, first, last, contexts) {
		d.stats.TxDropped++
		return size
	}
	if last.has(cmdTag) && d.registers.has(regCTRL, ctrlVLAN) {
		insertTag(&f, whole, uint16(d.registers.get(regVET)), le.Uint16(last.bytes[14:]))
	}
	d.count(f)
	if first.has(cmdExtended) && (first.bytes[12]|last.bytes[12])&extendedStamp != 0 {
		d.clock.stampSent()
	}
	if d.loopsBack() {
		d.loopBack(f)
	} else {
		d.emit(event.FrameOut{Device: d.slot, Frame: f})
	}
	return size
}

func (d *Device) gather(frame []byte) bool {
	for i := range d.descriptors {
		e := &d.descriptors[i]
		if e.length() > 0 && !d.mem.Read(le.Uint64(e.bytes[:]), frame[:e.length()]) {
			return false
		}
		frame = frame[e.length():]
	}
	return true
}

// count counts a frame as the segments that it stands for.
func (d *Device) count(f event.Frame) {
	n, header := 1, int(f.Offload.HdrLen)
	if f.Offload.GSOType != 0 {
		n = (len(f.Data)-header-1)/int(f.Offload.GSOSize) + 1
	}
	d.countGroup(f.Data, regBroadcastsOut, regMulticastsOut)
	d.registers.count([2]uint64{regGoodSent, regSent}, [2]uint64{regGoodBytesOut, regBytesOut}, n, len(f.Data)+(n-1)*header)
}

// offload does to a frame what its descriptors ask for, or describes that in its Offload. It reports false if
// the request makes no sense.
func offload(f *event.Frame, first, last *descriptor, contexts *[2]context) bool {
	if !first.has(cmdExtended) {
		return !last.has(cmdSegment) || span{first: int(last.bytes[13]), field: int(last.bytes[10])}.insert(f.Data)
	}
	c, options := &contexts[first.segmenting()], first.bytes[13]
	if first.has(cmdSegment) {
		return c.segment(f)
	}
	return (options&optionIP == 0 || c.ip().insert(f.Data)) && (options&optionTransport == 0 || c.transport().leave(f))
}

// insert computes a checksum.
func (s span) insert(frame []byte) bool {
	end := len(frame)
	if s.last != 0 {
		end = min(end, s.last+1)
	}
	if s.first >= end || s.field+2 > len(frame) {
		return false
	}
	be.PutUint16(frame[s.field:], ^packet.Sum(frame[s.first:end], 0))
	return true
}

// leave leaves a checksum to the network, if that can compute it.
func (s span) leave(f *event.Frame) bool {
	if s.last != 0 || s.first < packet.EthernetLen+packet.IPv4Len || s.field < s.first || s.field+2 > len(f.Data) {
		return s.insert(f.Data)
	}
	f.Offload.Flags, f.Offload.CsumStart, f.Offload.CsumOffset = packet.NeedsChecksum, uint16(s.first), uint16(s.field-s.first)
	return true
}

// segment turns the template that a driver gives for segmentation (§7.3.6) into one large TCP packet. The template
// has no lengths, neither in its IP header nor in the sum of its pseudo header.
func (c *context) segment(f *event.Frame) bool {
	const tcpHeader, tcpChecksum = 20, 16
	ip, tcp, header, size := c.ip().first, c.transport().first, int(c[13]), le.Uint16(c[14:])
	kind, least := uint8(packet.GSOTCPv6), packet.IPv6Len
	if c[11]&contextIPv4 != 0 {
		kind, least = packet.GSOTCPv4, packet.IPv4Len
	}
	b := f.Data
	if c[11]&contextTCP == 0 || size == 0 || ip < packet.EthernetLen || tcp < ip+least || header < tcp+tcpHeader || header > len(b) {
		return false
	}
	if kind == packet.GSOTCPv4 {
		be.PutUint16(b[ip+2:], uint16(len(b)-ip))
		be.PutUint16(b[ip+10:], 0)
		span{ip, ip + 10, tcp - 1}.insert(b)
	} else {
		be.PutUint16(b[ip+4:], uint16(len(b)-ip-packet.IPv6Len))
	}
	be.PutUint16(b[tcp+tcpChecksum:], packet.Sum(b[tcp+tcpChecksum:][:2], len(b)-tcp))
	if len(b)-header > int(size) {
		f.Offload = event.Offload{GSOType: kind, GSOSize: size, HdrLen: uint16(header)}
	}
	return span{first: tcp, field: tcp + tcpChecksum}.leave(f)
}

// insertTag gives a frame a VLAN tag. whole is the frame with room for that before it.
func insertTag(f *event.Frame, whole []byte, kind, tag uint16) {
	copy(whole, f.Data[:etherType])
	be.PutUint16(whole[etherType:], kind)
	be.PutUint16(whole[packet.EthernetLen:], tag)
	f.Data = whole
	f.Offload.CsumStart += bus.Bit[uint16](f.Offload.Flags != 0, tagSize)
	f.Offload.HdrLen += bus.Bit[uint16](f.Offload.GSOType != 0, tagSize)
}
