// SPDX-License-Identifier: Apache-2.0

package ahci

import (
	"encoding/binary"
	"math/bits"

	"tandem/internal/machine/bus"
	"tandem/internal/machine/state"
)

// What the controller reads and writes in guest memory (AHCI §4.2).
const (
	headerSize  = 32 // of a command in the command list
	headerCount = 4  // where it gets the number of bytes transferred

	tablePacket     = 0x40 // a command table holds the ATA command, the SCSI command and the buffers' descriptors
	tableBuffer     = 0x80
	bufferSize      = 16
	bufferCount     = 1<<22 - 1
	bufferInterrupt = 1 << 31 // in the same word

	receivedPIOSetup   = 0x20
	receivedRegister   = 0x40
	receivedDeviceBits = 0x58
)

var le = binary.LittleEndian

// Transfer is a command's slot in the command list, and how far its buffers have been copied.
type Transfer struct {
	Slot    uint8
	next    uint64 // the address of the descriptor that is being copied
	buffers uint16 // descriptors from that one on
	copied  uint32 // bytes of its buffer
	total   uint32 // bytes of all buffers
}

// Run executes the issued commands until one has to wait, and updates the interrupt line.
func (d *Controller) Run() {
	for d.port.issued != 0 && !d.port.halted && !d.port.missing && d.drive.Ready() {
		d.start(uint8(bits.TrailingZeros32(d.port.issued)))
	}
	d.signal()
}

// start fetches and executes the command in a slot of the command list.
func (d *Controller) start(slot uint8) {
	var header [headerSize]byte
	var table [tableBuffer]byte
	d.Current = Transfer{Slot: slot}
	ok := d.mem.Read(d.header(slot), header[:])
	at := le.Uint64(header[8:]) &^ 0x7f
	if !ok || !d.mem.Read(at, table[:]) {
		d.fail(isBusFatal)
		return
	}
	d.Current.next, d.Current.buffers = at+tableBuffer, le.Uint16(header[2:])
	if table[0] != fisCommand || table[fisFlags]&fisHasCommand != 0 {
		d.drive.Execute(FIS(table[:]), table[tablePacket:])
		return
	}
	if table[fisEndStatus]&controlReset == 0 { // the second half of a software reset
		d.resetDrive()
	}
	d.port.issued &^= 1 << slot
}

func (d *Controller) header(slot uint8) uint64 { return address(d.port.list) + headerSize*uint64(slot) }

// Scatter copies data to a command's buffers, as far as they reach. If they are outside RAM, it halts
// the port, and ok is false.
func (d *Controller) Scatter(t *Transfer, data []byte) (all, ok bool) {
	return d.copy(t, data, d.mem.Write)
}

// Gather is Scatter in the other direction.
func (d *Controller) Gather(t *Transfer, data []byte) (all, ok bool) {
	return d.copy(t, data, d.mem.Read)
}

func (d *Controller) copy(t *Transfer, data []byte, access func(uint64, []byte) bool) (all, ok bool) {
	var b [bufferSize]byte
	for len(data) > 0 && t.buffers > 0 {
		ok := d.mem.Read(t.next, b[:])
		size := le.Uint32(b[12:])&bufferCount + 1
		n := min(size-min(size, t.copied), uint32(len(data)))
		if !ok || !access(le.Uint64(b[:])+uint64(t.copied), data[:n]) {
			d.fail(isBusFatal)
			return false, false
		}
		data, t.copied, t.total = data[n:], t.copied+n, t.total+n
		if t.copied >= size {
			t.next, t.buffers, t.copied = t.next+bufferSize, t.buffers-1, 0
			d.port.status |= bus.Bit[uint32](d.reportsBuffers && le.Uint32(b[12:])&bufferInterrupt != 0, isBufferDone)
		}
	}
	return len(data) == 0, true
}

// SetBusy shows that the current command takes a while.
func (d *Controller) SetBusy() { d.port.taskFile = statusBusy }

// SendSector ends the current command, which is a PIO command that reads one sector.
func (d *Controller) SendSector(data []byte) {
	if _, ok := d.Scatter(&d.Current, data); ok {
		d.Finish(LastPIO())
	}
}

// LastPIO is the FIS that ends a PIO command which has read sectors.
func LastPIO() FIS {
	return FIS{fisPIOSetup, fisInterrupt | fisToHost, StatusReady | statusData, fisEndStatus: StatusReady, fisBytes + 1: 512 >> 8}
}

// Finish ends the current command with the drive's last FIS. After an error the command stays issued (§6.2.2).
func (d *Controller) Finish(f FIS) {
	d.report(&d.Current)
	if d.deliver(f); d.port.taskFile&StatusError != 0 {
		d.fail(isTaskFile)
		return
	}
	d.port.issued &^= 1 << d.Current.Slot
}

// Enqueue tells the driver that the drive has accepted the current command into its queue (§5.6.4).
func (d *Controller) Enqueue() {
	d.deliver(FIS{fisRegister, 0, StatusReady})
	d.port.issued &^= 1 << d.Current.Slot
}

// FinishQueued ends such a command, with the value of the error register. A command that fails stays active.
func (d *Controller) FinishQueued(t *Transfer, err byte) {
	f := FIS{fisDeviceBits, fisInterrupt, StatusReady | bus.Bit[byte](err != 0, StatusError), err}
	done := bus.Bit(err == 0, uint32(1)<<t.Slot)
	le.PutUint32(f[4:], done)
	d.report(t)
	d.port.active &^= done
	if d.deliver(f); err != 0 {
		d.fail(isTaskFile)
	}
}

// report tells the driver how many bytes of a command were transferred.
func (d *Controller) report(t *Transfer) {
	d.mem.Write(d.header(t.Slot)+headerCount, le.AppendUint32(nil, t.total))
}

// deliver passes a FIS from the drive to the driver.
func (d *Controller) deliver(f FIS) {
	p := &d.port
	at, cause, status, size := uint64(receivedRegister), uint32(isRegisterFIS), f[fisStatus], len(f)
	switch f[0] {
	case fisPIOSetup:
		at, cause, status = receivedPIOSetup, isPIOSetupFIS, f[fisEndStatus]
	case fisDeviceBits:
		at, cause, size = receivedDeviceBits, isDeviceBits, deviceBitsSize
	}
	p.taskFile = uint16(f[fisError])<<8 | uint16(status)
	p.status |= bus.Bit(f[fisFlags]&fisInterrupt != 0, cause)
	if p.command&cmdReceive != 0 {
		d.mem.Write(address(p.received)+at, f[:size])
	}
}

// fail halts the port, and tells the driver why.
func (d *Controller) fail(cause uint32) {
	d.port.status |= cause
	d.port.halted = true
	d.drive.Abandon()
}

// State visits the transfer.
func (t *Transfer) State(c *state.Coder) {
	state.U8(c, &t.Slot)
	state.U64(c, &t.next)
	state.U16(c, &t.buffers)
	state.U32(c, &t.copied)
	state.U32(c, &t.total)
	if c.Loading() && t.Slot >= commandSlots {
		c.Fail("AHCI controller: command slot %d", t.Slot)
	}
}
