// SPDX-License-Identifier: Apache-2.0

package datapath

import (
	"encoding/binary"
	"net"
	"net/netip"
	"strconv"

	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"tandem/internal/core/vswitch"
	"tandem/internal/host/route"
)

// action is what a program returns (linux/pkt_cls.h).
type action int32

const (
	actionContinue action = -1 // with the next filter
	actionAccept   action = 0
	actionDrop     action = 2
	actionTaken    action = 4
)

// slot is a place on a program's stack.
type slot int16

const (
	source      slot = -16 // the packet's IP addresses
	destination slot = -32
	sender      slot = -40 // its source MAC address
	scratch     slot = -64 // 24 bytes for anything
)

// Fields of struct __sk_buff.
const (
	fieldType     = 4
	fieldProtocol = 16
	fieldHasVLAN  = 20
	fieldVLAN     = 24
)

const skb = asm.R6 // points to that struct

// builder writes a program from nested conditions. It leaves out what can't be reached, because the kernel refuses that.
type builder struct {
	code     asm.Instructions
	fallback action
	labels   int
	ended    bool // the next instruction can't be reached

	refusedTo route.Device // the tap whose packets the program judges; zero for another device
}

// begin starts a program that returns fallback unless it decides otherwise.
func begin(fallback action) *builder {
	b := &builder{fallback: fallback}
	b.emit(asm.Mov.Reg(skb, asm.R1))
	return b
}

func (b *builder) end() asm.Instructions {
	b.finish(b.fallback)
	return b.code
}

func (b *builder) emit(code ...asm.Instruction) {
	if !b.ended {
		b.code = append(b.code, code...)
	}
}

// when emits a conditional: test emits the jumps to the label otherwise, and then emits the body.
func (b *builder) when(test func(otherwise string), then func()) {
	if b.ended {
		return
	}
	b.labels++
	label, before := "else"+strconv.Itoa(b.labels), len(b.code)
	test(label)
	jumps := len(b.code) > before
	then()
	if jumps {
		b.ended = false
		b.emit(asm.Mov.Imm(asm.R0, 0).WithSymbol(label))
	}
}

// unlessForeign skips frames of a VLAN, which have a device of their own, and those that are meant for another machine.
func (b *builder) unlessForeign(then func()) {
	b.when(func(otherwise string) {
		b.emit(asm.LoadMem(asm.R0, skb, fieldHasVLAN, asm.Word), asm.LoadMem(asm.R1, skb, fieldVLAN, asm.Word), asm.And.Imm(asm.R1, 0xfff),
			asm.Mul.Reg(asm.R0, asm.R1), asm.JNE.Imm(asm.R0, 0, otherwise),
			asm.LoadMem(asm.R0, skb, fieldType, asm.Word), asm.JEq.Imm(asm.R0, unix.PACKET_OTHERHOST, otherwise))
	}, then)
}

// ifFamily emits a conditional on the packet's protocol. It also copies the packet's addresses into the slots.
func (b *builder) ifFamily(f family, then func()) {
	b.when(func(otherwise string) {
		inNetworkOrder := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, f.etherType))
		b.emit(asm.LoadMem(asm.R0, skb, fieldProtocol, asm.Word), asm.JNE.Imm(asm.R0, int32(inNetworkOrder), otherwise))
		for _, part := range []struct {
			to       slot
			at, size int
		}{{source, f.from, f.size}, {destination, f.to, f.size}, {sender, 6, 6}} {
			b.copyBytes(asm.FnSkbLoadBytes, part.at, part.to, part.size)
			b.emit(asm.JNE.Imm(asm.R0, 0, otherwise))
		}
	}, then)
}

// copyBytes calls a helper that copies between the frame and a slot.
func (b *builder) copyBytes(helper asm.BuiltinFunc, at int, s slot, size int) {
	b.emit(asm.Mov.Reg(asm.R1, skb), asm.Mov.Imm(asm.R2, int32(at)), asm.Mov.Reg(asm.R3, asm.RFP), asm.Add.Imm(asm.R3, int32(s)),
		asm.Mov.Imm(asm.R4, int32(size)), asm.Mov.Imm(asm.R5, 0), helper.Call())
}

// ifEqual compares the first bits of a slot with a value.
func (b *builder) ifEqual(s slot, value []byte, bits int, then func()) {
	mask := net.CIDRMask(bits, 128)
	b.when(func(otherwise string) {
		for at := 0; at*8 < bits; {
			size, read := asm.Word, binary.NativeEndian.Uint32
			if len(value)-at < 4 {
				size, read = asm.Half, func(b []byte) uint32 { return uint32(binary.NativeEndian.Uint16(b)) }
			}
			b.emit(asm.LoadMem(asm.R0, asm.RFP, int16(s)+int16(at), size), asm.And.Imm32(asm.R0, int32(read(mask[at:]))),
				asm.JNE.Imm32(asm.R0, int32(read(value[at:])&read(mask[at:])), otherwise))
			at += size.Sizeof()
		}
	}, then)
}

func (b *builder) ifIn(s slot, p netip.Prefix, then func()) {
	b.ifEqual(s, p.Addr().AsSlice(), p.Bits(), then)
}

// ifAmong tests whether a slot has an address in one of some prefixes.
func (b *builder) ifAmong(s slot, list []netip.Prefix, then func()) {
	const found = asm.R7
	b.when(func(otherwise string) {
		b.emit(asm.Mov.Imm(found, 0))
		for _, prefix := range list {
			b.ifIn(s, prefix, func() { b.emit(asm.Mov.Imm(found, 1)) })
		}
		b.emit(asm.JEq.Imm(found, 0, otherwise))
	}, then)
}

// ifDiscovery tests whether a packet is ARP, or a neighbour solicitation or advertisement.
func (b *builder) ifDiscovery(f family, then func()) {
	const protocolAt, kindAt = 20, 54
	within := func(at int, least, most int32, otherwise string) {
		b.copyBytes(asm.FnSkbLoadBytes, at, scratch, 1) // after an error the byte is 0
		b.emit(asm.LoadMem(asm.R0, asm.RFP, int16(scratch), asm.Byte), asm.JLT.Imm(asm.R0, least, otherwise), asm.JGT.Imm(asm.R0, most, otherwise))
	}
	b.when(func(otherwise string) {
		if f != arp {
			within(protocolAt, unix.IPPROTO_ICMPV6, unix.IPPROTO_ICMPV6, otherwise)
			within(kindAt, vswitch.NeighbourSolicitation, vswitch.NeighbourAdvertisement, otherwise)
		}
	}, then)
}

func (b *builder) ifFrom(mac []byte, then func()) { b.ifEqual(sender, mac, 48, then) }

func (b *builder) ifWay(way route.Way, then func()) {
	mac := route.Mark{Way: way}.MAC()
	b.ifEqual(sender, mac[:], 32, then)
}

func (b *builder) finish(a action) {
	b.emit(asm.Mov.Imm(asm.R0, int32(a)))
	b.exit()
}

func (b *builder) exit() {
	b.emit(asm.Return())
	b.ended = true
}

// untag removes a tag that has only a priority.
func (b *builder) untag() { b.emit(asm.Mov.Reg(asm.R1, skb), asm.FnSkbVlanPop.Call()) }

// copyTo sends a copy of the frame through a device, if that exists.
func (b *builder) copyTo(d route.Device) {
	if d.Index != 0 {
		b.emit(asm.Mov.Reg(asm.R1, skb), asm.Mov.Imm(asm.R2, int32(d.Index)), asm.Mov.Imm(asm.R3, 0), asm.FnCloneRedirect.Call())
	}
}

// tryDevice ends the program if a device takes the frame. A device that has no carrier, or has gone, does not take it.
func (b *builder) tryDevice(d route.Device) {
	if d.Index != 0 {
		b.copyTo(d)
		b.when(func(otherwise string) { b.emit(asm.JNE.Imm(asm.R0, 0, otherwise)) }, func() { b.finish(actionTaken) })
	}
}

// redirect sends the frame through a device as it is. The frame is dropped if there is no such device.
func (b *builder) redirect(d route.Device) {
	b.emit(asm.Mov.Imm(asm.R1, int32(d.Index)), asm.Mov.Imm(asm.R2, 0), asm.FnRedirect.Call())
	b.exit()
}

// refuse drops a guest's packet. One from a tap goes back there, so that the gateway counts it.
func (b *builder) refuse() {
	if b.refusedTo.Index != 0 {
		mac := route.Mark{Way: route.Refused}.MAC()
		b.store(sender, mac[:])
		b.copyBytes(asm.FnSkbStoreBytes, len(mac), sender, len(mac))
		b.redirect(b.refusedTo)
	}
	b.finish(actionDrop)
}

// receiveOn makes the frame arrive at a device, addressed to it.
func (b *builder) receiveOn(d route.Device) {
	b.store(sender, d.MAC[:])
	b.copyBytes(asm.FnSkbStoreBytes, 0, sender, len(d.MAC))
	b.emit(asm.Mov.Imm(asm.R1, int32(d.Index)), asm.Mov.Imm(asm.R2, unix.BPF_F_INGRESS), asm.FnRedirect.Call())
	b.exit()
}

// toNextHop sends the packet to an IPv6 router on a device, from the device's MAC address. Without a router, the kernel finds the
// next hop on that device, by the server's rules and routes.
func (b *builder) toNextHop(device int, router netip.Addr) {
	b.emit(asm.Mov.Imm(asm.R2, 0), asm.Mov.Imm(asm.R3, 0))
	if router.Is6() {
		hop := append(binary.NativeEndian.AppendUint32(nil, unix.AF_INET6), router.AsSlice()...) // struct bpf_redir_neigh
		b.store(scratch, hop)
		b.emit(asm.Mov.Reg(asm.R2, asm.RFP), asm.Add.Imm(asm.R2, int32(scratch)), asm.Mov.Imm(asm.R3, int32(len(hop))))
	}
	b.emit(asm.Mov.Imm(asm.R1, int32(device)), asm.Mov.Imm(asm.R4, 0), asm.FnRedirectNeigh.Call())
	b.exit()
}

func (b *builder) store(s slot, value []byte) {
	for at, c := range value {
		b.emit(asm.StoreImm(asm.RFP, int16(s)+int16(at), int64(c), asm.Byte))
	}
}
