// SPDX-License-Identifier: Apache-2.0

package e1000e

import (
	"bytes"
	"fmt"
	"hash/crc32"

	"tandem/internal/machine/bus"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
	"tandem/internal/machine/virtio/net"
)

// Bits of RCTL and RFCTL (§10.2.5).
const (
	rctlEnable       = 1 << 1
	rctlAllUnicast   = 1 << 3
	rctlAllMulticast = 1 << 4
	rctlLong         = 1 << 5
	rctlSplit        = 1 << 10
	rctlBroadcast    = 1 << 15
	rctlFilterVLANs  = 1 << 18
	rctlLargeBuffers = 1 << 25
	rctlStripCRC     = 1 << 26

	rfctlExtended = 1 << 15
)

// Bits of a descriptor's status, and sizes of frames without their CRC.
const (
	done       = 1 << 0
	endOfFrame = 1 << 1
	hadTag     = 1 << 3
	stamped    = 1 << 8 // not in a legacy descriptor

	minFrame      = 60
	maxUsualFrame = 1518
	maxLongFrame  = 16380
)

// Receive applies frames from the network. An error means that the log is not this machine's.
func (d *Device) Receive(in event.Frames) error {
	if in.Device != d.slot {
		return fmt.Errorf("e1000e in slot %d: frames are meant for slot %d", d.slot, in.Device)
	}
	defer d.announce(d.registers.get(regGoodReceived))
	for _, f := range in.Frames {
		switch {
		case !d.link || d.loopsBack() || !d.takes(f):
			d.stats.RxDropped++
		case d.wants(f.Data) && !d.backlog.Offer(f, d.put):
			d.stats.RxDropped++
			d.countOne(regMissed)
		}
	}
	return nil
}

// loopBack receives a frame that the card has sent itself.
func (d *Device) loopBack(f event.Frame) {
	defer d.announce(d.registers.get(regGoodReceived))
	if d.takes(f) && d.wants(f.Data) && !d.put(f) {
		d.countOne(regMissed)
	}
}

// deliver goes on with the frames that waited for descriptors.
func (d *Device) deliver() {
	defer d.announce(d.registers.get(regGoodReceived))
	d.backlog.Deliver(d.put)
}

// announce interrupts if the count of received frames is not what it was.
func (d *Device) announce(was uint32) {
	if d.registers.get(regGoodReceived) != was {
		d.raise(causeReceived | causeRxQueue)
	}
}

func (d *Device) controlReceiver(v uint32) {
	if v&rctlEnable == 0 {
		d.backlog = net.Backlog{}
	} else if !d.registers.has(regRCTL, rctlEnable) {
		d.starts++
	}
	d.registers.set(regRCTL, v)
	d.deliver()
}

// takes reports whether the card can receive a frame now.
func (d *Device) takes(f event.Frame) bool {
	limit := maxUsualFrame
	if d.registers.has(regRCTL, rctlLong) {
		limit = maxLongFrame
	}
	return d.registers.has(regRCTL, rctlEnable) && len(f.Data) >= packet.EthernetLen && len(f.Data) <= limit &&
		f.Offload.GSOType == 0 && f.Offload.Flags&packet.NeedsChecksum == 0
}

// wants applies the filters (§7.1.1).
func (d *Device) wants(frame []byte) bool {
	r := &d.registers
	control, to := r.get(regRCTL), frame[:6]
	if tag, ok := d.tag(frame); ok && control&rctlFilterVLANs != 0 && !r.lists(regVFTA, tag) {
		return false
	}
	for at := uint64(regRA); at < regRA+16*8; at += 8 {
		if r.has(at+4, addressValid) && bytes.Equal(r.at(at)[:6], to) {
			return true
		}
	}
	if to[0]&1 == 0 {
		return control&rctlAllUnicast != 0
	}
	hash := le.Uint16(to[4:]) >> [...]int{4, 3, 2, 0}[control>>12&3]
	return control&rctlAllMulticast != 0 || control&rctlBroadcast != 0 && string(to) == broadcast || r.lists(regMTA, hash)
}

func (d *Device) tag(frame []byte) (tag uint16, ok bool) {
	if len(frame) < packet.EthernetLen+tagSize || be.Uint16(frame[etherType:]) != uint16(d.registers.get(regVET)) {
		return 0, false
	}
	return be.Uint16(frame[packet.EthernetLen:]), true
}

// arrival is a frame as the driver gets it.
type arrival struct {
	data   []byte
	status uint32
	tag    uint16
}

// prepare pads a frame, removes its VLAN tag and appends its CRC, as the driver has asked, and checks its checksums.
func (d *Device) prepare(frame []byte) (a arrival) {
	r := &d.registers
	tag, tagged := d.tag(frame)
	strip, keepCRC := tagged && r.has(regCTRL, ctrlVLAN), !r.has(regRCTL, rctlStripCRC)
	if a.data = frame; len(frame) < minFrame || strip || keepCRC {
		a.data = append(append(d.received[:0], frame...), make([]byte, max(0, minFrame-len(frame)))...)
		if keepCRC {
			a.data = le.AppendUint32(a.data, crc32.ChecksumIEEE(a.data))
		}
		d.received = a.data
	}
	if strip {
		copy(a.data[tagSize:], a.data[:etherType])
		a.data, a.status, a.tag = a.data[tagSize:], hadTag, tag
	}
	wanted := bus.Bit[uint32](r.has(regRXCSUM, checkIP), goodIP) | bus.Bit[uint32](r.has(regRXCSUM, checkTransport), goodTransport|goodUDP)
	a.status |= verify(a.data) & wanted
	return a
}

// buffers returns the sizes of the buffers of one descriptor. Only a descriptor for split frames has more than one.
func (d *Device) buffers() (sizes [4]int, units uint32) {
	control := d.registers.get(regRCTL)
	switch split := int(d.registers.get(regPSRCTL)); {
	case control&rctlSplit != 0:
		return [4]int{split & 0x7f << 7, split >> 8 & 0x3f << 10, split >> 16 & 0x3f << 10, split >> 24 & 0x3f << 10}, 2
	case control>>27&0xf != 0:
		sizes[0] = int(control>>27&0xf) << 10
	case control&rctlLargeBuffers != 0:
		sizes[0] = 32768 >> (control >> 16 & 3)
	default:
		sizes[0] = 2048 >> (control >> 16 & 3)
	}
	return sizes, 1
}

// put copies a frame into buffers of the driver. It reports false if the frame must wait for more of them.
func (d *Device) put(f event.Frame) bool {
	q := d.registers.ring(rxRing)
	sizes, units := d.buffers()
	if q.available() < units || len(f.Data) < packet.EthernetLen {
		return false
	}
	a := d.prepare(f.Data)
	if len(a.data) > int(q.available()/units)*(sizes[0]+sizes[1]+sizes[2]+sizes[3]) {
		return false
	}
	if d.clock.stampReceived(a.data) && (units > 1 || d.registers.has(regRFCTL, rfctlExtended)) {
		a.status |= stamped
	}
	d.countGroup(f.Data, regBroadcastsIn, regMulticastsIn)
	for len(a.data) > 0 {
		d.fill(q.take(units), units, sizes, &a)
	}
	d.registers.set(rxRing+ringHead, q.head)
	d.registers.count([2]uint64{regGoodReceived, regReceived}, [2]uint64{regGoodBytesIn, regBytesIn}, 1, max(len(f.Data), minFrame))
	return true
}

// fill gives the next part of a frame to one descriptor, and writes the descriptor back (§7.1.3 to §7.1.5).
// What lies outside RAM is lost.
func (d *Device) fill(at uint64, units uint32, sizes [4]int, a *arrival) {
	b := d.scratch[:units*descriptorSize]
	ok := d.mem.Read(at, b)
	var lengths [4]uint16
	for i, size := range sizes {
		n := min(size, len(a.data))
		if n > 0 && ok {
			d.mem.Write(le.Uint64(b[8*i:]), a.data[:n])
		}
		lengths[i], a.data = uint16(n), a.data[n:]
	}
	status := uint16(done | bus.Bit(len(a.data) == 0, endOfFrame|a.status))
	clear(b)
	le.PutUint16(b[14:], a.tag)
	if units == 1 && !d.registers.has(regRFCTL, rfctlExtended) { // a legacy descriptor keeps its address
		le.PutUint16(b[8:], lengths[0])
		le.PutUint16(b[12:], status)
		bus.Publish(d.mem, at+8, b[8:], 4)
		return
	}
	le.PutUint16(b[8:], status)
	le.PutUint16(b[12:], lengths[0])
	for i := 1; units > 1 && i < len(lengths); i++ {
		le.PutUint16(b[16+2*i:], lengths[i])
	}
	bus.Publish(d.mem, at, b, 8)
}
