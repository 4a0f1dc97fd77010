// SPDX-License-Identifier: Apache-2.0

package cdrom

import "fmt"

// fis is a frame from the drive to the controller: a Register FIS or a PIO Setup FIS (SATA 3.0 §10.3).
type fis [20]byte

// The types of FIS, and their fields.
const (
	fisCommand  = 0x27
	fisRegister = 0x34
	fisPIOSetup = 0x5f

	fisToHost     = 1 << 5 // in byte 1
	fisInterrupt  = 1 << 6
	fisHasCommand = 1 << 7

	fisStatus    = 2 // in the other direction, the command
	fisError     = 3
	fisLBA       = 4
	fisCount     = 12
	fisEndStatus = 15 // in the other direction, the control register
	fisBytes     = 16
)

// Bits of the ATA registers.
const (
	statusError  = 0x01
	statusData   = 0x08
	statusReady  = 0x50
	statusBusy   = 0x80
	errorAborted = 0x04
	selfTestOK   = 0x01 // the error register after a reset
	controlReset = 0x04
	packetDone   = 0x03 // the count register at the end of a PACKET command
	powerActive  = 0xff
)

// ATA commands.
const (
	ataDeviceReset    = 0x08
	ataDiagnostic     = 0x90
	ataPacket         = 0xa0
	ataIdentifyPacket = 0xa1
	ataStandby        = 0xe0
	ataIdle           = 0xe1
	ataCheckPower     = 0xe5
	ataSleep          = 0xe6
	ataFlush          = 0xe7
	ataSetFeatures    = 0xef
)

// execute carries out the FIS that the driver has sent. p is the SCSI command of a PACKET command.
func (d *Device) execute(command []byte, p packet) {
	if command[0] == fisCommand && command[1]&fisHasCommand == 0 { // the two halves of a software reset
		if command[fisEndStatus]&controlReset == 0 {
			d.resetDrive()
		}
		d.port.issued &^= 1 << d.current.slot
		return
	}
	switch command[fisStatus] {
	case ataPacket:
		d.startPacket(p)
	case ataIdentifyPacket:
		if _, ok := d.scatter(identity()); ok {
			d.finish(fis{fisPIOSetup, fisInterrupt | fisToHost, statusReady | statusData, fisEndStatus: statusReady, fisBytes + 1: identitySize >> 8})
		}
	case ataDeviceReset, ataDiagnostic:
		d.finish(signed(fisInterrupt, statusReady, selfTestOK))
	case ataCheckPower:
		d.finish(fis{fisRegister, fisInterrupt, statusReady, fisCount: powerActive})
	case ataSetFeatures, ataStandby, ataIdle, ataSleep, ataFlush:
		d.finish(fis{fisRegister, fisInterrupt, statusReady})
	default: // a driver that sends IDENTIFY DEVICE recognizes an ATAPI drive by this answer
		d.finish(signed(fisInterrupt, statusReady|statusError, errorAborted))
	}
}

// signed is a Register FIS with the signature of an ATAPI drive.
func signed(flags, status, err byte) fis {
	return fis{fisRegister, flags, status, err, fisLBA: signature >> 8 & 0xff, signature >> 16 & 0xff, signature >> 24, fisCount: signature & 0xff}
}

func (d *Device) resetDrive() {
	d.drive.locked, d.drive.sense = false, good
	d.deliver(signed(0, statusReady, selfTestOK))
}

func (d *Device) startPacket(p packet) {
	r := d.drive.execute(p)
	if r.read.length > 0 {
		d.current.left, d.port.taskFile = r.read, statusBusy
		d.readPiece()
	} else if _, ok := d.scatter(r.data); ok {
		d.endPacket(r.sense)
	}
}

// endPacket completes a PACKET command. The driver fetches the details of an error with REQUEST SENSE.
func (d *Device) endPacket(s sense) {
	d.drive.sense = s
	d.finish(fis{fisRegister, fisInterrupt, statusReady | bit[byte](s != good, statusError), s.key() << 4, fisCount: packetDone})
}

const identitySize = 512

// identity is the answer to IDENTIFY PACKET DEVICE (ATA8-ACS §7.17).
func identity() []byte {
	words := [identitySize / 2]uint16{
		0:  0x85c0,                         // a removable ATAPI CD-ROM drive with commands of 12 bytes
		49: 0x0f00,                         // IORDY, LBA and DMA
		53: 0x0006,                         // words 64 to 70 and 88 are valid
		63: 0x0007,                         // multiword DMA modes 0 to 2
		64: 0x0003,                         // PIO modes 3 and 4
		65: 120, 66: 120, 67: 120, 68: 120, // cycle times, in nanoseconds
		76: 0x0002,                         // SATA at 1.5 Gbit/s
		80: 0x00f0,                         // ATA-4 to ATA-7
		82: 0x0218, 83: 0x4000, 84: 0x4000, // supported: DEVICE RESET, PACKET and power management
		85: 0x0218, 87: 0x4000, // the same are enabled
		88: 0x203f, // Ultra DMA modes 0 to 5, and 5 is selected
	}
	b := make([]byte, 0, identitySize)
	for _, w := range words {
		b = le.AppendUint16(b, w)
	}
	text := fmt.Sprintf("%-20s\x00\x00\x00\x00\x00\x00%-8s%-40s", "tandem-cdrom", revision, vendor+" "+product) // words 10 to 46
	for i := range len(text) {
		b[20+(i^1)] = text[i] // the first character of a word is its high byte
	}
	return b
}
