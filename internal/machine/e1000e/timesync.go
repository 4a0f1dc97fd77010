// SPDX-License-Identifier: Apache-2.0

package e1000e

import (
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
	"tandem/internal/machine/state"
)

// The registers of the IEEE 1588 clock (§10.2.9). Each time has two words, the low one first.
const (
	regSYSTIM     = 0xb600
	regTIMINCA    = 0xb608
	regTIMADJ     = 0xb60c
	regTSYNCTXCTL = 0xb614
	regTXSTMP     = 0xb618
	regTSYNCRXCTL = 0xb620
	regRXSTMP     = 0xb624
	regRXSATR     = 0xb62c // who has sent the stamped PTP message, and its sequence number
	regRXMTRL     = 0xb634 // the EtherType of PTP, and the message to stamp in each of its versions
	regRXUDP      = 0xb638 // the UDP port of PTP, in network byte order
)

// Bits of TSYNCTXCTL and TSYNCRXCTL.
const (
	stampValid   = 1 << 0
	stampFilter  = 7 << 1
	stampEnabled = 1 << 4

	stampV2Ethernet = 0 << 1
	stampV1UDP      = 1 << 1
	stampV2         = 2 << 1
	stampAll        = 4 << 1
	stampV2Events   = 5 << 1
)

const (
	typePTP = 0x88f7
	portPTP = 319

	cyclesPerSecond = 25_000_000
)

// timeSync is the card's clock, and the time stamps that it takes of one frame in each direction. Drivers know from
// the PCI ID that the card has them, so they can't be left out.
//
// The clock does not tick. Its value follows from the guest time at which it was last set.
type timeSync struct {
	now func() event.Ticks

	words [(regRXUDP-regSYSTIM)/4 + 1]uint32 // SYSTIM has the value that was last read or is being written
	base  uint64                             // the clock's value at since
	since event.Ticks
}

func (t *timeSync) has(off uint64) bool { return off >= regSYSTIM && off <= regRXUDP }

func (t *timeSync) word(off uint64) *uint32 { return &t.words[(off-regSYSTIM)/4] }

func (t *timeSync) pair(off uint64) uint64 {
	return uint64(*t.word(off)) | uint64(*t.word(off + 4))<<32
}

func (t *timeSync) setPair(off, v uint64) { *t.word(off), *t.word(off + 4) = uint32(v), uint32(v>>32) }

func (t *timeSync) reset() {
	*t = timeSync{now: t.now}
	*t.word(regRXMTRL), *t.word(regRXUDP) = typePTP, portPTP>>8|portPTP&0xff<<8
}

// time is the clock's value. TIMINCA says how much is added to it, and after how many cycles.
func (t *timeSync) time() uint64 {
	period, increment := uint64(*t.word(regTIMINCA)>>24), uint64(*t.word(regTIMINCA)&0xff_ffff)
	if period == 0 {
		return t.base
	}
	return t.base + (cycles(t.now())/period-cycles(t.since)/period)*increment
}

func cycles(t event.Ticks) uint64 {
	const second = event.TicksPerSecond
	return uint64(t/second*cyclesPerSecond + t%second*cyclesPerSecond/second)
}

func (t *timeSync) set(v uint64) { t.base, t.since = v, t.now() }

func (t *timeSync) read(off uint64) uint32 {
	switch off {
	case regSYSTIM: // the high word is latched
		t.setPair(regSYSTIM, t.time())
	case regTXSTMP + 4:
		*t.word(regTSYNCTXCTL) &^= stampValid
	case regRXSTMP + 4:
		*t.word(regTSYNCRXCTL) &^= stampValid
	}
	return *t.word(off)
}

func (t *timeSync) write(off uint64, v uint32) {
	const negative = 1 << 63
	switch off {
	case regTXSTMP, regTXSTMP + 4, regRXSTMP, regRXSTMP + 4, regRXSATR, regRXSATR + 4:
		return
	case regTSYNCTXCTL, regTSYNCRXCTL:
		v = v&(stampFilter|stampEnabled) | *t.word(off)&stampValid
	case regTIMINCA:
		t.set(t.time())
	}
	*t.word(off) = v
	switch by := t.pair(regTIMADJ); {
	case off == regSYSTIM+4:
		t.set(t.pair(regSYSTIM))
	case off == regTIMADJ+4 && by&negative != 0:
		t.set(t.time() - by&^negative)
	case off == regTIMADJ+4:
		t.set(t.time() + by)
	}
}

// ready reports whether a direction takes time stamps, and the driver has read its last one.
func (t *timeSync) ready(control uint64) bool {
	return *t.word(control)&(stampEnabled|stampValid) == stampEnabled
}

// stampSent notes the time of a frame whose descriptor asks for that.
func (t *timeSync) stampSent() {
	if t.ready(regTSYNCTXCTL) {
		t.setPair(regTXSTMP, t.time())
		*t.word(regTSYNCTXCTL) |= stampValid
	}
}

// stampReceived notes the time of a frame without a VLAN tag, if the driver wants that, and reports whether it has.
func (t *timeSync) stampReceived(frame []byte) bool {
	const atSender, atSequence = 22, 30
	if !t.ready(regTSYNCRXCTL) {
		return false
	}
	message, inUDP := t.message(frame)
	if !t.selects(message, inUDP) {
		return false
	}
	t.setPair(regRXSTMP, t.time())
	*t.word(regTSYNCRXCTL) |= stampValid
	if message != nil {
		t.setPair(regRXSATR, le.Uint64(message[atSender:])&(1<<48-1)|uint64(le.Uint16(message[atSequence:]))<<48)
	}
	return true
}

// message returns the PTP message in a frame, or nil if there is none.
func (t *timeSync) message(frame []byte) (message []byte, inUDP bool) {
	const udpHeader, ptpHeader = 8, 34
	p, udp := frame[packet.EthernetLen:], 0
	switch kind := be.Uint16(frame[etherType:]); {
	case len(p) < ptpHeader:
	case kind == uint16(*t.word(regRXMTRL)):
		return p, false
	case kind == packet.TypeIPv4 && p[9] == packet.UDP:
		udp = int(p[0]&0xf) * 4
	case kind == packet.TypeIPv6 && p[6] == packet.UDP:
		udp = packet.IPv6Len
	}
	if udp == 0 || len(p) < udp+udpHeader+ptpHeader || le.Uint16(p[udp+2:]) != uint16(*t.word(regRXUDP)) {
		return nil, false
	}
	return p[udp+udpHeader:], true
}

// selects applies the filter in TSYNCRXCTL. The messages that measure a peer's delay pass every filter for version 2.
func (t *timeSync) selects(message []byte, inUDP bool) bool {
	const atControl, peerRequest, peerResponse, lastEvent = 32, 2, 3, 7
	filter, wanted := *t.word(regTSYNCRXCTL)&stampFilter, *t.word(regRXMTRL)
	if filter == stampAll || message == nil {
		return filter == stampAll
	}
	switch kind, version := message[0]&0xf, message[1]&0xf; {
	case filter == stampV1UDP:
		return version == 1 && inUDP && message[atControl] == byte(wanted>>16)
	case version != 2:
	case filter == stampV2Events:
		return kind <= lastEvent
	case filter == stampV2, filter == stampV2Ethernet && !inUDP:
		return kind == byte(wanted>>24) || kind == peerRequest || kind == peerResponse
	}
	return false
}

func (t *timeSync) state(c *state.Coder) {
	for i := range t.words {
		state.U32(c, &t.words[i])
	}
	state.U64(c, &t.base)
	state.U64(c, &t.since)
}
