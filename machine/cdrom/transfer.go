// SPDX-License-Identifier: Apache-2.0

package cdrom

import (
	"encoding/binary"
	"math/bits"

	"tandem/machine/state"
)

// What the controller reads and writes in guest memory (AHCI §4.2).
const (
	headerSize  = 32 // of a command in the command list
	headerCount = 4  // where it gets the number of bytes transferred

	tablePacket = 0x40 // a command table holds the ATA command, the SCSI command and the buffers' descriptors
	tableBuffer = 0x80
	bufferSize  = 16
	bufferCount = 1<<22 - 1

	receivedPIOSetup = 0x20
	receivedRegister = 0x40
)

var le = binary.LittleEndian

// transfer is the command that is being executed, and how far its buffers are filled.
type transfer struct {
	slot    uint8
	next    uint64 // the address of the descriptor that is being filled
	buffers uint16 // descriptors from that one on
	filled  uint32 // bytes of its buffer
	total   uint32 // bytes of all buffers
	left    extent // of a read
}

func (t *transfer) reading() bool { return t.left.length > 0 }

// run executes the issued commands until one has to wait, and updates the interrupt line.
func (d *Device) run() {
	for d.port.issued != 0 && !d.port.halted && d.pending.length == 0 {
		d.start(uint8(bits.TrailingZeros32(d.port.issued)))
	}
	d.signal()
}

// start fetches and executes the command in a slot of the command list.
func (d *Device) start(slot uint8) {
	var header [headerSize]byte
	var table [tableBuffer]byte
	d.current = transfer{slot: slot}
	ok := d.mem.Read(d.header(), header[:])
	at := le.Uint64(header[8:]) &^ 0x7f
	if !ok || !d.mem.Read(at, table[:]) {
		d.fail(isBusFatal)
		return
	}
	d.current.next, d.current.buffers = at+tableBuffer, le.Uint16(header[2:])
	d.execute(table[:tablePacket], packet(table[tablePacket:]))
}

func (d *Device) header() uint64 { return address(d.port.list) + headerSize*uint64(d.current.slot) }

// scatter copies data to the command's buffers, as far as they reach. If they are outside RAM, it halts
// the port, and ok is false.
func (d *Device) scatter(data []byte) (all, ok bool) {
	t := &d.current
	for len(data) > 0 && t.buffers > 0 {
		var b [bufferSize]byte
		ok := d.mem.Read(t.next, b[:])
		size := le.Uint32(b[12:])&bufferCount + 1
		n := min(size-min(size, t.filled), uint32(len(data)))
		if !ok || !d.mem.Write(le.Uint64(b[:])+uint64(t.filled), data[:n]) {
			d.fail(isBusFatal)
			return false, false
		}
		data, t.filled, t.total = data[n:], t.filled+n, t.total+n
		if t.filled >= size {
			t.next, t.buffers, t.filled = t.next+bufferSize, t.buffers-1, 0
		}
	}
	return len(data) == 0, true
}

// finish ends the current command with the drive's last FIS. After an error the command stays issued (§6.2.2).
func (d *Device) finish(f fis) {
	d.mem.Write(d.header()+headerCount, le.AppendUint32(nil, d.current.total))
	d.current.left = extent{}
	d.deliver(f)
	if d.port.taskFile&statusError != 0 {
		d.fail(isTaskFile)
		return
	}
	d.port.issued &^= 1 << d.current.slot
}

// deliver passes a FIS from the drive to the driver.
func (d *Device) deliver(f fis) {
	p := &d.port
	at, cause, status := uint64(receivedRegister), uint32(isRegisterFIS), f[fisStatus]
	if f[0] == fisPIOSetup {
		at, cause, status = receivedPIOSetup, isPIOSetupFIS, f[fisEndStatus]
	}
	p.taskFile = uint16(f[fisError])<<8 | uint16(status)
	p.status |= bit(f[1]&fisInterrupt != 0, cause)
	if p.command&cmdReceive != 0 {
		d.mem.Write(address(p.received)+at, f[:])
	}
}

// fail halts the port, and tells the driver why.
func (d *Device) fail(cause uint32) {
	d.port.status |= cause
	d.port.halted, d.current.left = true, extent{}
}

func (t *transfer) state(c *state.Coder) {
	state.U8(c, &t.slot)
	state.U64(c, &t.next)
	state.U16(c, &t.buffers)
	state.U32(c, &t.filled)
	state.U32(c, &t.total)
	t.left.state(c)
	if c.Loading() && t.slot >= commandSlots {
		c.Fail("CD-ROM drive: command slot %d", t.slot)
	}
}
