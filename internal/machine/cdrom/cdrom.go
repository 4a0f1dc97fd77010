// SPDX-License-Identifier: Apache-2.0

// Package cdrom is a PC's CD-ROM drive: an AHCI controller with one port, and an ATAPI drive on that port.
//
//	package ahci ─► ATA command (ata.go) ─► SCSI command (drive.go) ──────────────► event.DiskRequest
//	interrupt ◄─────────── status, and data copied to the guest's buffers ◄────────── event.DiskDone
//
// Every command but a read completes within the store that issues it. A read is done in pieces, with one
// DiskRequest in flight at a time, and later commands wait for it. If the driver resets the port meanwhile,
// the request stays pending, and its completion touches nothing in the guest.
//
// Sources: ATA8-ACS and SCSI Multi-Media Commands (MMC-5).
package cdrom

import (
	"fmt"

	"tandem/internal/machine/ahci"
	"tandem/internal/machine/bus"
	"tandem/internal/machine/event"
	"tandem/internal/machine/state"
)

const (
	// SectorSize divides the size of every disc, in bytes.
	SectorSize = 2048
	// MaxCapacity is the size of the largest disc, in bytes. Blu-ray discs hold no more.
	MaxCapacity = 128 << 30

	maxPiece = 1 << 20 // bytes of one DiskRequest
)

// Fits reports whether a disc can have a size, in bytes. An empty drive has 0.
func Fits(capacity uint64) bool { return capacity%SectorSize == 0 && capacity <= MaxCapacity }

// Device is the controller with its drive.
type Device struct {
	*ahci.Controller
	slot  event.DeviceID
	emit  bus.Emit
	drive drive

	left    extent // of the read that is being executed
	lastID  uint64 // of the newest DiskRequest
	pending extent // what that request reads; empty once it is done
}

// extent is a range of the disc, in bytes.
type extent struct{ offset, length uint64 }

// New returns the drive for a slot of the machine, with a disc of capacity bytes, or empty.
func New(slot event.DeviceID, mem bus.Memory, emit bus.Emit, capacity uint64) *Device {
	d := &Device{slot: slot, emit: emit, drive: drive{sectors: uint32(capacity / SectorSize)}}
	d.Controller = ahci.New(mem, ata{d}, true)
	return d
}

func (d *Device) reading() bool { return d.left.length > 0 }

// Change puts a disc of capacity bytes into the drive, or empties it, even if the guest has locked the tray.
// A read in progress fails, and its DiskRequest must not be answered.
func (d *Device) Change(capacity uint64) {
	d.drive.change(uint32(capacity / SectorSize))
	d.pending = extent{}
	if d.reading() {
		d.endPacket(d.drive.check())
	}
	d.Run()
}

// Pending lists the request that has no completion, if there is one.
func (d *Device) Pending() []event.DiskRequest {
	if d.pending.length == 0 {
		return nil
	}
	return []event.DiskRequest{d.request()}
}

func (d *Device) request() event.DiskRequest {
	return event.DiskRequest{Device: d.slot, ID: d.lastID, Op: event.DiskRead, Offset: d.pending.offset, Length: d.pending.length}
}

// readPiece asks for the next piece of the current read.
func (d *Device) readPiece() {
	d.lastID++
	d.pending = extent{d.left.offset, min(d.left.length, maxPiece)}
	d.emit(d.request())
}

// Done applies the completion of a request. An error means that this machine never asked for it.
func (d *Device) Done(in event.DiskDone) error {
	want := d.pending.length
	if in.Status != event.DiskOK {
		want = 0
	}
	switch {
	case in.Device != d.slot || in.ID != d.lastID || d.pending.length == 0:
		return fmt.Errorf("CD-ROM drive in slot %d: request %d is not in flight", d.slot, in.ID)
	case in.Status > event.DiskUnsupported || uint64(len(in.Data)) != want:
		return fmt.Errorf("CD-ROM drive in slot %d: request %d has status %d and %d bytes instead of %d", d.slot, in.ID, in.Status, len(in.Data), want)
	}
	d.pending = extent{}
	if d.reading() {
		d.receive(in)
	}
	d.Run()
	return nil
}

// receive gives a piece of the current read to the guest.
func (d *Device) receive(in event.DiskDone) {
	if in.Status != event.DiskOK {
		d.endPacket(readError)
		return
	}
	all, ok := d.Scatter(&d.Current, in.Data)
	left := &d.left
	left.offset, left.length = left.offset+uint64(len(in.Data)), left.length-uint64(len(in.Data))
	switch {
	case !ok:
	case !all: // the driver's buffers are smaller than its read
		d.endPacket(invalidField)
	case left.length == 0:
		d.endPacket(good)
	default:
		d.readPiece()
	}
}

// State visits all of the device's state.
func (d *Device) State(c *state.Coder) {
	d.Controller.State(c)
	d.drive.state(c)
	d.Current.State(c)
	d.left.state(c)
	state.U64(c, &d.lastID)
	d.pending.state(c)
	// If the guest's buffers are invalid, receive subtracts its piece from a read that Scatter has just abandoned. Recordings
	// and snapshots have that state, so it must stay as it is, and must load.
	abandoned := d.pending.length == 0 && d.left.offset <= maxPiece && d.left.length == -d.left.offset
	if c.Loading() && !abandoned && (d.pending.length > maxPiece || d.reading() && (d.pending.length == 0 || d.pending.length > d.left.length)) {
		c.Fail("CD-ROM drive in slot %d: a request of %d bytes for a read of %d bytes", d.slot, d.pending.length, d.left.length)
	}
}

func (e *extent) state(c *state.Coder) {
	state.U64(c, &e.offset)
	state.U64(c, &e.length)
}
