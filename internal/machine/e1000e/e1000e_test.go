// SPDX-License-Identifier: Apache-2.0

package e1000e

import (
	"bytes"
	"hash/crc32"
	"slices"
	"testing"

	"tandem/internal/core/vswitch"
	"tandem/internal/machine/devicetest"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

// Where the test's driver keeps things in guest memory. Each ring has 8 descriptors.
const (
	rxAt      = 0x000
	txAt      = 0x100
	buffersAt = 0x1000 // 2 KiB for each receive descriptor
	sendAt    = 0x8000
	slot      = 3
)

var mac = [6]byte{2, 1, 2, 3, 4, 5}

// rig is a card with a driver.
type rig struct {
	*Device
	*devicetest.Guest
	ticks event.Ticks
}

func newRig(t *testing.T, receive uint64) *rig {
	r := &rig{Guest: devicetest.New(t, 1<<17)}
	r.Device = r.newDevice(Quirks{})
	r.Plug(r.Device)
	for i := range uint64(16) {
		le.PutUint64(r.RAM[rxAt+8*i:], buffersAt+0x400*i)
	}
	r.Put(rxRing, rxAt, rxRing+ringLength, 128, txRing, txAt, txRing+ringLength, 128, regTCTL, tctlEnable, regRCTL, rctlEnable|receive,
		regIMS, causeReceived|causeSent|causeLink)
	return r
}

func (r *rig) newDevice(q Quirks) *Device {
	return New(slot, r.Guest, r.Emit, Config{MAC: mac, Now: func() event.Ticks { return r.ticks }, Quirks: q})
}

func (r *rig) restore() {
	r.Device = r.newDevice(r.quirks)
	r.MoveTo(r.Device, "arena", "descriptors", "received", "scratch")
}

func (r *rig) arrive(frames ...[]byte) {
	r.T.Helper()
	in := event.Frames{Device: slot}
	for _, f := range frames {
		in.Frames = append(in.Frames, event.Frame{Data: f})
	}
	if err := r.Receive(in); err != nil {
		r.T.Fatal(err)
	}
}

// queue adds a transmit descriptor of two words, and tells the card.
func (r *rig) queue(first, second uint64) {
	tail := uint64(r.Get(txRing+ringTail)) % 8
	le.PutUint64(r.RAM[txAt+descriptorSize*tail:], first)
	le.PutUint64(r.RAM[txAt+descriptorSize*tail+8:], second)
	r.Put(txRing+ringTail, (tail+1)%8)
}

// template is a TCP packet for the card as a driver gives it for segmentation: without lengths, and with the sum
// of the addresses and the protocol in place of its checksum.
func template(payload int) []byte {
	b := slices.Concat(mac[:], mac[:], []byte{8, 0, 0x45, 11: packet.TCP, 14: 10, 0, 0, 1, 10, 0, 0, 2, 34: 0x50, 0x10, 41: 0}, devicetest.Data(0, uint64(payload)))
	be.PutUint16(b[50:], 0x0a00+0x0a00+1+2+packet.TCP)
	return b
}

// whole is the same with its lengths and checksums, as the switch computes them.
func whole(payload int) (b []byte) {
	vswitch.Segment(event.Frame{Data: template(payload), Offload: event.Offload{GSOType: packet.GSOTCPv4, GSOSize: 9000}}, func(f []byte) { b = f })
	return b
}

// A frame for segmentation leaves as one valid large packet once its last descriptor is there, also from a restored
// copy. It may get a VLAN tag on its way.
func TestSegmentation(t *testing.T) {
	for _, c := range []struct {
		payload int
		tag     uint64
		want    event.Offload
	}{
		{3001, 0, event.Offload{Flags: packet.NeedsChecksum, GSOType: packet.GSOTCPv4, GSOSize: 1000, HdrLen: 54, CsumStart: 34, CsumOffset: 16}},
		{1000, cmdTag, event.Offload{Flags: packet.NeedsChecksum, CsumStart: 38, CsumOffset: 16}},
	} {
		r := newRig(t, 0)
		const data = 1<<20 | (cmdExtended|cmdSegment)<<24
		copy(r.RAM[sendAt:], template(c.payload))
		r.Put(regCTRL, ctrlVLAN)
		r.queue(50<<40|34<<32|33<<16|24<<8|14, 1000<<48|54<<40|(cmdExtended|cmdSegment|contextTCP|contextIPv4)<<24)
		r.queue(sendAt, 3<<40|data|54)
		r.restore()
		r.queue(sendAt+54, 7<<48|data|(cmdEndOfFrame|cmdReport|c.tag)<<24|uint64(c.payload))
		if len(r.Out) != 1 || r.RAM[txAt+2*descriptorSize+12] != done || r.Get(regICR) != asserted|causeSent|causeTxEmpty || r.Raised {
			t.Fatalf("%d frames, or no report of them", len(r.Out))
		}
		out, _ := r.Out[0].(event.FrameOut)
		want, f := whole(c.payload), out.Frame
		if c.tag != 0 {
			want = slices.Insert(want, etherType, 0x81, 0, 0, 7)
		}
		got := f.Offload
		f.Offload.GSOType = 0 // so that the switch only completes the checksum
		vswitch.Segment(f, func(b []byte) { f.Data = b })
		if got != c.want || !bytes.Equal(f.Data, want) || r.Get(regGoodSent) != uint32(c.payload+999)/1000 || r.Get(regGoodSent) != 0 {
			t.Errorf("the offload is %+v, and the headers are\n% x, want\n% x", got, f.Data[:58], want[:58])
		}
	}
}

// Each of the three kinds of descriptor gets a frame with its lengths and status.
func TestDescriptors(t *testing.T) {
	const good = done | endOfFrame | goodIP | goodTransport
	frame := whole(1400)
	for name, c := range map[string]struct {
		control, filter uint64
		fields          map[int]uint16
	}{
		"legacy":      {rctlStripCRC, 0, map[int]uint16{0: buffersAt, 8: 1454, 12: good}},
		"extended":    {0, rfctlExtended, map[int]uint16{0: 0, 8: good, 12: 1458}},
		"two buffers": {rctlStripCRC | 1<<16, 0, map[int]uint16{8: 1024, 12: done, 24: 430, 28: good}},
		"split":       {rctlStripCRC | rctlSplit, 0, map[int]uint16{8: good, 12: 256, 18: 1024, 20: 174, 22: 0}},
	} {
		r := newRig(t, c.control)
		r.Put(regRFCTL, c.filter, regPSRCTL, 0x01_01_02, rxRing+ringTail, 4)
		r.arrive(frame)
		for at, want := range c.fields {
			if got := le.Uint16(r.RAM[rxAt+at:]); got != want || !r.Raised {
				t.Errorf("%s: the field at %d is %#x, want %#x; the pin is %v", name, at, got, want, r.Raised)
			}
		}
		if want := le.AppendUint32(slices.Clone(frame), crc32.ChecksumIEEE(frame)); name == "extended" && !bytes.HasPrefix(r.RAM[buffersAt:], want) {
			t.Error("the buffer lacks the frame or its CRC")
		}
	}
}

// Frames wait for descriptors, in order and also in a restored copy. A short one is padded, a tag is removed, and a
// bad checksum is not called good.
func TestBacklog(t *testing.T) {
	r := newRig(t, rctlStripCRC)
	damaged := whole(100)
	damaged[99]++
	r.Put(regCTRL, ctrlVLAN)
	r.arrive(whole(0), slices.Insert(damaged, etherType, 0x81, 0, 0, 7), whole(1500))
	if r.restore(); !r.Waiting() || r.Raised || r.Stats().RxDropped != 1 {
		t.Fatalf("the pin is %v, and the counts are %+v", r.Raised, r.Stats())
	}
	r.Put(rxRing+ringTail, 7)
	first, second := le.Uint64(r.RAM[rxAt+8:]), le.Uint64(r.RAM[rxAt+24:])
	if r.Waiting() || !r.Raised || first != (done|endOfFrame|goodIP|goodTransport)<<32|minFrame || second != 7<<48|(done|endOfFrame|hadTag|goodIP)<<32|154 {
		t.Errorf("the descriptors are %#x and %#x", first, second)
	}
}

// The filters pass what the driver has asked for, and nothing else.
func TestFilters(t *testing.T) {
	const other, group, all = "\x02\x00\x00\x00\x00\x09", "\x01\x00\x5e\x00\x30\x12", "\xff\xff\xff\xff\xff\xff"
	tagged := string(mac[:]) + other + "\x81\x00\x00\x21"
	for i, c := range []struct {
		begins string
		stores []uint64
	}{
		{other, []uint64{regRCTL, rctlEnable | rctlFilterVLANs | rctlAllUnicast}},
		{other, []uint64{regRA + 8, 2, regRA + 12, addressValid | 0x0900}},
		{group, []uint64{regRCTL, rctlEnable | rctlFilterVLANs | rctlAllMulticast}},
		{group, []uint64{regMTA + 0x123/32*4, 1 << (0x123 % 32)}},
		{all, []uint64{regRCTL, rctlEnable | rctlFilterVLANs | rctlBroadcast}},
		{tagged, []uint64{regVFTA + 4, 2}},
	} {
		r := newRig(t, rctlFilterVLANs)
		frame := append([]byte(c.begins), make([]byte, 60)...)
		r.arrive(frame)
		before := r.Waiting()
		r.Put(c.stores...)
		if r.arrive(frame); before || !r.Waiting() {
			t.Errorf("case %d: the frame passes without the filter: %v, and with it: %v", i, before, r.Waiting())
		}
	}
}

// With MSI-X, a cause sends the vector that IVAR names, is cleared and masked as the driver has asked, and is not
// lost while it is masked.
func TestVectors(t *testing.T) {
	r := newRig(t, 0)
	r.MSIX = true
	r.Put(regIVAR, 0xa_09_0b, regEIAC, causeRxQueue, regIAM, causeRxQueue, regCTRLEXT, extMaskOnVector, regIMS, vectorCauses, rxRing+ringTail, 7)
	r.arrive(whole(0))
	r.arrive(whole(0))
	r.SetLink(false)
	causes := r.Get(regICR)
	r.Put(regIMS, causeRxQueue, regIMS, causeRxQueue)
	if !slices.Equal(r.Vectors, []uint16{3, 2, 3}) || causes&causeLink == 0 || r.Raised {
		t.Errorf("the vectors are %v, the causes were %#x, and the pin is %v", r.Vectors, causes, r.Raised)
	}
}

// The EEPROM has the address and its checksum, and the card and its transceiver follow the cable.
func TestIdentityAndLink(t *testing.T) {
	r := newRig(t, 0)
	var words []byte
	var total uint16
	for i := range uint64(64) {
		r.Put(regEERD, i<<2|1)
		words, total = le.AppendUint16(words, uint16(r.Get(regEERD)>>16)), total+uint16(r.Get(regEERD)>>16)
	}
	if !bytes.HasPrefix(words, mac[:]) || total != 0xbaba {
		t.Errorf("the EEPROM has the sum %#x: % x", total, words)
	}
	for _, up := range []bool{false, true} {
		r.SetLink(up)
		r.Put(regMDIC, 2<<26|1<<21|phyStatus<<16)
		r.queue(sendAt, cmdEndOfFrame<<24|60)
		if r.Get(regICR)&causeLink == 0 || (r.Get(regSTATUS)&statusLink != 0) != up || (r.Get(regMDIC)&4 != 0) != up || (len(r.Out) == 1) != up {
			t.Errorf("link %v: the statuses are %#x and %#x, and %d frames were sent", up, r.Get(regSTATUS), r.Get(regMDIC), len(r.Out))
		}
	}
}

// Whatever a guest stores and the network brings, the card sends only frames whose checksums lie within them, and its
// state can be restored.
func FuzzDevice(f *testing.F) {
	f.Add([]byte{0, 0, 14, 24, 33, 0, 34, 50, 13: cmdExtended | cmdSegment | 3, 15: 54, 9, 18: 0, 21: 0x80, 28: 99, 0, 0x10, 0x65, 0, 3, 36: 5})
	f.Add([]byte{1, 6, ringTail / 4, 7, 18: 2, 99, 8, 0, 0x45, 0, 0, 40, 36: 1, 1, 0, 2, 4, 54: 2, 200, 0x86, 0xdd, 72: 3, 90: 4})
	f.Fuzz(func(t *testing.T, script []byte) {
		r := newRig(t, 0)
		for _, step := range devicetest.Steps(script, 18) {
			switch arg, rest := step[1], step[2:]; step[0] % 7 {
			case 0:
				r.queue(le.Uint64(rest), le.Uint64(rest[8:]))
			case 1:
				off := uint64(pages[int(arg)%len(pages)])*pageSize + uint64(rest[0]%64*4)
				r.Store(off, 4<<(rest[9]%2), le.Uint64(rest[1:]))
				r.Load(off, 1<<(rest[9]%4))
			case 2:
				r.arrive(slices.Concat(mac[:], mac[:], rest, make([]byte, 8*int(arg)))[step[0]>>7*15:])
			case 3:
				r.MSIX = arg&1 != 0
				r.SetLink(arg&2 == 0)
			case 4:
				r.Window().Store(0, 8, le.Uint64(rest))
				r.Window().Load(uint64(arg%Ports), 1)
			case 5:
				r.restore()
			case 6:
				r.ticks += event.Ticks(le.Uint32(rest[8:]))
				r.Store(regSYSTIM+uint64(arg%16*4), 4, le.Uint64(rest))
				r.Load(regSYSTIM+uint64(arg/16*4), 4)
			}
		}
		for _, o := range r.Out {
			out, _ := o.(event.FrameOut)
			if f := out.Frame; len(f.Data) < packet.EthernetLen || len(f.Data) > vswitch.MaxFrame || int(f.Offload.CsumStart+f.Offload.CsumOffset)+2 > len(f.Data) {
				t.Fatalf("a frame of %d bytes with %+v", len(f.Data), f.Offload)
			}
		}
		r.restore()
	})
}
