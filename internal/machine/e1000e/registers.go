// SPDX-License-Identifier: Apache-2.0

package e1000e

import "tandem/internal/machine/packet"

// The registers that have an effect (§10.2.1).
const (
	regCTRL     = 0x0000
	regSTATUS   = 0x0008
	regEECD     = 0x0010
	regEERD     = 0x0014
	regCTRLEXT  = 0x0018
	regMDIC     = 0x0020
	regVET      = 0x0038
	regICR      = 0x00c0
	regICS      = 0x00c8
	regIMS      = 0x00d0
	regIMC      = 0x00d8
	regEIAC     = 0x00dc
	regIAM      = 0x00e0
	regIVAR     = 0x00e4
	regRCTL     = 0x0100
	regTCTL     = 0x0400
	regEEMNGCTL = 0x1010
	regPSRCTL   = 0x2170
	regRXCSUM   = 0x5000
	regRFCTL    = 0x5008
	regMTA      = 0x5200 // 128 words of multicast hashes
	regRA       = 0x5400 // 16 pairs of words with an address each
	regVFTA     = 0x5600 // 128 words of VLANs

	rxRing = 0x2800
	txRing = 0x3800

	ringLength = 0x08 // from the ring's first register, which is its address
	ringHead   = 0x10
	ringTail   = 0x18
	ringStride = 0x100 // to the second queue

	// The counters are cleared when they are read.
	firstCounter     = 0x4000
	regMissed        = 0x4010
	regGoodReceived  = 0x4074
	regBroadcastsIn  = 0x4078
	regMulticastsIn  = 0x407c
	regGoodSent      = 0x4080
	regGoodBytesIn   = 0x4088 // two words, as are the other counts of bytes
	regGoodBytesOut  = 0x4090
	regBytesIn       = 0x40c0
	regBytesOut      = 0x40c8
	regReceived      = 0x40d0
	regSent          = 0x40d4
	regMulticastsOut = 0x40f0
	regBroadcastsOut = 0x40f4
)

// Their bits.
const (
	ctrlNoMaster = 1 << 2
	ctrlReset    = 1 << 26
	ctrlVLAN     = 1 << 30
	ctrlResetPHY = 1 << 31

	statusAlways      = 1<<0 | 2<<6 | 2<<8 // full duplex at 1 Gbit/s
	statusLink        = 1 << 1
	statusPHYWasReset = 1 << 10
	statusMaster      = 1 << 19

	eecdAlways  = 1<<8 | 1<<9 // the EEPROM is there, and has been read
	eecdRequest = 1 << 6

	extSelfClearing = 1<<12 | 1<<13 // detect the speed, and read the EEPROM again
	extMaskOnVector = 1 << 24
	extMaskOnRead   = 1 << 27

	addressValid = 1 << 31
)

// defaults are the registers that are not 0 after a reset.
var defaults = []struct {
	off   uint64
	value uint32
}{
	{regCTRL, 0x0010_0241}, {regSTATUS, statusPHYWasReset}, {regEECD, eecdAlways}, {regMDIC, mdicReady}, {regVET, packet.TypeVLAN},
	{regEEMNGCTL, 0x8004_0000}, {regPSRCTL, 0x0004_0402}, {regRXCSUM, checkIP | checkTransport},
	{0x0e00, 0x0706_8302}, // LEDCTL
	{0x0f00, 0x0000_0008}, // EXTCNF_CTRL
	{0x1000, 0x0014_0014}, // PBA: 20 KiB of buffers each way
	{0x1008, 0x0000_0028}, // PBS
}

// reserved returns the bits of a register that read as zero whatever is written. A driver's self-test checks them.
func reserved(off uint64) uint32 {
	const regFCAH, regFCT, regFCTTV, regFCRTH, regTIPG, ringDelay = 0x002c, 0x0030, 0x0170, 0x2168, 0x0410, 0x20
	switch off {
	case regFCAH, regFCT, regVET, regFCTTV, rxRing + ringHead, rxRing + ringDelay, txRing + ringDelay:
		return 0xffff_0000
	case regFCRTH:
		return 0xffff_0007
	case regTIPG:
		return 0xc000_0000
	case rxRing, txRing:
		return 0xf
	case rxRing + ringLength, txRing + ringLength:
		return 0xfff0_007f
	}
	if off >= regRA && off < regRA+16*8 && off%8 == 4 {
		return 0x7ffc_0000
	}
	return 0
}

const pageSize = 0x100

// pages are the parts of the BAR that have registers. The rest reads as zero.
var pages = [...]uint8{0x00, 0x01, 0x04, 0x0e, 0x0f, 0x10, 0x21, 0x28, 0x29, 0x2c, 0x38, 0x39, 0x40, 0x50, 0x52, 0x53, 0x54, 0x56, 0x57, 0x58, 0x5b, 0x5c}

// pageNumbers finds a page in pages, counted from 1.
var pageNumbers = func() (numbers [Size / pageSize]uint8) {
	for i, page := range pages {
		numbers[page] = uint8(i + 1)
	}
	return numbers
}()

// registers holds what was stored in the pages.
type registers [len(pages) * pageSize]byte

// at returns the bytes of a register, or nil if there is none.
func (r *registers) at(off uint64) []byte {
	if off >= Size || pageNumbers[off/pageSize] == 0 {
		return nil
	}
	return r[uint64(pageNumbers[off/pageSize]-1)*pageSize+off%pageSize&^3:]
}

func (r *registers) get(off uint64) uint32 {
	if b := r.at(off); b != nil {
		return le.Uint32(b)
	}
	return 0
}

func (r *registers) set(off uint64, v uint32) {
	if b := r.at(off); b != nil {
		le.PutUint32(b, v)
	}
}

func (r *registers) has(off uint64, bits uint32) bool { return r.get(off)&bits != 0 }

// lists reports whether a bit of a table of 4096 is set.
func (r *registers) lists(table uint64, bit uint16) bool {
	return r.has(table+uint64(bit&0xfff/32*4), 1<<(bit%32))
}

// count adds to two counters of frames and two of bytes. Those of bytes include the CRC.
func (r *registers) count(frames, bytes [2]uint64, n, size int) {
	for i := range frames {
		r.set(frames[i], r.get(frames[i])+uint32(n))
		le.PutUint64(r.at(bytes[i]), le.Uint64(r.at(bytes[i]))+uint64(size+n*crcSize))
	}
}

const broadcast = "\xff\xff\xff\xff\xff\xff"

// countGroup counts a frame if it is addressed to a group.
func (d *Device) countGroup(frame []byte, broadcasts, multicasts uint64) {
	if string(frame[:len(broadcast)]) == broadcast {
		d.countOne(broadcasts)
	} else if frame[0]&1 != 0 {
		d.countOne(multicasts)
	}
}

// countOne adds to one of the counters that a minimal card lacks.
func (d *Device) countOne(off uint64) {
	if !d.quirks.Minimal {
		d.registers.set(off, d.registers.get(off)+1)
	}
}

const descriptorSize = 16

// ring is a copy of the registers of a queue. Positions count units of descriptorSize bytes.
type ring struct {
	base             uint64
	size, head, tail uint32
}

// ring returns the queue whose registers begin at off. It is empty if they make no sense.
func (r *registers) ring(off uint64) ring {
	q := ring{le.Uint64(r.at(off)) &^ 0xf, r.get(off+ringLength) & 0xf_ff80 / descriptorSize, r.get(off+ringHead) & 0xffff, r.get(off+ringTail) & 0xffff}
	if q.head >= q.size || q.tail > q.size {
		return ring{size: 1}
	}
	q.tail %= q.size
	return q
}

// available is how many units belong to the card.
func (q *ring) available() uint32 { return (q.tail + q.size - q.head) % q.size }

// take returns the address of the head, and moves the head on by n units.
func (q *ring) take(n uint32) uint64 {
	at := q.base + uint64(q.head)*descriptorSize
	q.head = (q.head + n) % q.size
	return at
}
