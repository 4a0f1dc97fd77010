// SPDX-License-Identifier: Apache-2.0

// Package sata is a SATA disk on an AHCI controller of its own.
//
//	package ahci ─► ATA command (commands.go) ─► data of a write copied ─► event.DiskRequest
//	interrupt ◄──── status, and data of a read copied ◄────────────────── event.DiskDone
//
// Up to 32 queued commands are in flight at once, or one that is not queued. A command may take several requests, one
// after the other. If the port stops meanwhile, the request stays pending, and its completion touches nothing in the guest.
//
// Sources: ATA/ATAPI Command Set 2 (ACS-2), and Serial ATA 3.0 §13.6 for the queue.
package sata

import (
	"encoding/binary"

	"tandem/internal/machine/ahci"
	"tandem/internal/machine/bus"
	"tandem/internal/machine/disk"
	"tandem/internal/machine/event"
	"tandem/internal/machine/state"
)

// Bits of the error register.
const (
	errorNotFound   = 0x10
	errorUnreadable = 0x40
)

var le = binary.LittleEndian

// Config describes a disk.
type Config struct {
	disk.Config
	Serial string // up to 20 bytes
	Strict bool   // the controller never interrupts for a buffer, as in older machines
}

// Device is the controller with its disk.
type Device struct {
	*ahci.Controller
	disk   *disk.Disk[command]
	serial string

	// shown is the capacity in sectors that the guest is told. It follows a resize only at the next reset of the
	// machine, because ATA can't announce one, and Linux drops a disk whose size has changed.
	shown        uint64
	writeThrough bool // the driver has turned the write cache off
	busy         bool // with a command that is not queued
	failure      failure
	starts       uint64
}

// failure is the queued command that has failed, until the driver has read the log. err is 0 if there is none.
type failure struct{ slot, err uint8 }

// command is a command that waits for a request.
type command struct {
	transfer  ahci.Transfer
	work      disk.Work
	ranges    uint16 // that a TRIM has not read yet
	protocol  protocol
	abandoned bool
}

// protocol says how a command ends.
type protocol uint8

const (
	plain protocol = iota
	pioRead
	queued
)

// New returns the disk for a slot of the machine.
func New(slot event.DeviceID, mem bus.Memory, emit bus.Emit, cfg Config) *Device {
	d := &Device{disk: disk.New[command](slot, emit, cfg.Config), serial: cfg.Serial}
	d.Controller = ahci.New(mem, drive{d}, false)
	if !cfg.Strict {
		d.ReportBuffers() // OpenBSD enables no other interrupt that ends a PIO read
	}
	d.Plug(d.disk.Sectors() > 0)
	return d
}

// Done applies the completion of a request. An error means that this machine never asked for it.
func (d *Device) Done(in event.DiskDone) error {
	r, err := d.disk.Complete(in)
	if err != nil {
		return err
	}
	switch c := &r.Command; {
	case c.abandoned:
	case in.Status != event.DiskOK && r.Op == event.DiskRead:
		d.end(c, errorUnreadable)
	case in.Status != event.DiskOK:
		d.end(c, ahci.ErrorAborted)
	case d.copy(c, in.Data, d.Scatter):
		d.advance(c)
	}
	d.Run()
	return nil
}

// advance emits the next request of a command, or ends the command.
func (d *Device) advance(c *command) {
	for c.work.Length == 0 && c.ranges > 0 {
		if !d.nextRange(c) {
			return
		}
	}
	if q, more := c.work.Next(); !more {
		d.end(c, 0)
	} else if d.copy(c, q.Data, d.Gather) {
		d.disk.Submit(q, *c)
	}
}

// nextRange reads an entry of a TRIM (ACS-2 §7.10.3.2). It reports false if the command has ended.
func (d *Device) nextRange(c *command) bool {
	var entry [rangeSize]byte
	if c.ranges--; !d.copy(c, entry[:], d.Gather) {
		return false
	}
	first, n := le.Uint64(entry[:])&maxLBA, uint64(le.Uint16(entry[6:]))
	if n > 0 && !d.disk.Within(first, n) {
		d.end(c, ahci.ErrorAborted)
		return false
	}
	c.work = disk.On(event.DiskDiscard, first, n)
	return true
}

// copy moves data to or from a command's buffers. It reports false if the command has ended, because they are too
// small or outside RAM.
func (d *Device) copy(c *command, data []byte, move func(*ahci.Transfer, []byte) (all, ok bool)) bool {
	all, ok := move(&c.transfer, data)
	if ok && !all {
		d.end(c, ahci.ErrorAborted)
	}
	return all
}

// end completes a command, with the value of the error register.
func (d *Device) end(c *command, err byte) {
	if c.protocol == queued {
		if err != 0 {
			d.failure = failure{c.transfer.Slot, err}
		}
		d.FinishQueued(&c.transfer, err)
		return
	}
	d.busy, d.Current = false, c.transfer
	if c.protocol == pioRead && err == 0 {
		d.Finish(ahci.LastPIO())
		return
	}
	d.answer(err)
}

func (d *Device) answer(err byte) {
	d.Finish(ahci.Answer(ahci.StatusReady|bus.Bit[byte](err != 0, ahci.StatusError), err, 0))
}

// Pending lists the requests without a completion, in the order they were emitted.
func (d *Device) Pending() []event.DiskRequest { return d.disk.Pending() }

// SetMode changes the mode of the disk. The driver does not see it.
func (d *Device) SetMode(mode event.DiskMode) { d.disk.SetMode(mode) }

// Resize sets the capacity in bytes. The driver sees a disk that comes or goes as a hot plug.
func (d *Device) Resize(capacity uint64) {
	if d.disk.SetCapacity(capacity); d.shown == 0 || capacity == 0 {
		d.shown = d.disk.Sectors()
		d.Plug(d.shown > 0)
		d.Run()
	}
}

// Starts counts how often a driver has identified the disk.
func (d *Device) Starts() uint64 { return d.starts }

// Reset returns to the state at power-on.
func (d *Device) Reset() {
	d.shown, d.writeThrough = d.disk.Sectors(), false
	d.Controller.Reset()
}

// State visits all of the device's state.
func (d *Device) State(c *state.Coder) {
	d.Controller.State(c)
	d.Current.State(c)
	state.U64(c, &d.shown)
	c.Bool(&d.writeThrough)
	c.Bool(&d.busy)
	state.U8(c, &d.failure.slot)
	state.U8(c, &d.failure.err)
	state.U64(c, &d.starts)
	d.disk.State(c, func(r *disk.Request[command]) {
		r.Command.transfer.State(c)
		r.Command.work.State(c)
		state.U16(c, &r.Command.ranges)
		state.U8(c, &r.Command.protocol)
		c.Bool(&r.Command.abandoned)
	})
}

// drive is the side of the Device that its controller sees.
type drive struct{ *Device }

func (d drive) Ready() bool { return !d.busy && d.disk.HasRoom() }

func (d drive) Abandon() {
	d.busy = false
	for c := range d.disk.Commands() {
		c.abandoned = true
	}
}

func (d drive) Restart() {
	d.Abandon()
	d.failure = failure{}
}
