// SPDX-License-Identifier: Apache-2.0

// Package ahci is an AHCI controller with one port, for a SATA disk or a CD-ROM drive. Each of those has a
// controller of its own.
//
//	registers (ahci.go) ─► command list (transfer.go) ─► Drive.Execute
//	interrupt ◄─────────── FIS (fis.go), and data copied to the command's buffers
//
// Sources: Serial ATA AHCI 1.3.1 and Serial ATA 3.0.
//
// # Why is the CD-ROM drive on AHCI, and not on virtio-scsi?
//
// An installer must read its own disc before anyone can give it a driver. Every firmware and operating system has one
// for AHCI, and a Q35 board has that controller anyway.
//
// # Why does each NVMe and SATA disk have a controller of its own?
//
// Then every slot is one device with its own state and interrupts, as with virtio. A reset of one controller can't
// disturb another disk, and no slot's place depends on what the others hold.
package ahci

import (
	"tandem/internal/machine/bus"
	"tandem/internal/machine/state"
)

// The controller's identity on PCI is that of the ICH9 in a q35 board.
const (
	PCIVendor = 0x8086
	PCIDevice = 0x2922
	PCIClass  = 0x01_06_01 // storage, SATA, AHCI
	// BAR is the number of the base address register that AHCI prescribes, and Size the size of its range.
	BAR  = 5
	Size = 0x1000
)

// The registers of the controller (AHCI §3.1) and of its port (§3.3).
const (
	regCAP = 0x00
	regGHC = 0x04
	regIS  = 0x08
	regPI  = 0x0c
	regVS  = 0x10

	regPxCLB  = 0x100
	regPxCLBU = 0x104
	regPxFB   = 0x108
	regPxFBU  = 0x10c
	regPxIS   = 0x110
	regPxIE   = 0x114
	regPxCMD  = 0x118
	regPxTFD  = 0x120
	regPxSIG  = 0x124
	regPxSSTS = 0x128
	regPxSCTL = 0x12c
	regPxSERR = 0x130
	regPxSACT = 0x134
	regPxCI   = 0x138
)

// Their bits.
const (
	// 64-bit addresses, command list override, 1.5 Gbit/s, AHCI only, several DRQ blocks, 32 command slots, one port.
	capabilities = 1<<31 | 1<<24 | 1<<20 | 1<<18 | 1<<15 | (commandSlots-1)<<8
	canQueue     = 1 << 30
	commandSlots = 32
	version      = 0x0001_0000

	ghcReset      = 1 << 0
	ghcInterrupts = 1 << 1
	ghcAHCI       = 1 << 31

	cmdStart      = 1 << 0
	cmdPowered    = 1<<1 | 1<<2 // spun up and powered on, always
	cmdReceive    = 1 << 4
	cmdSlotShift  = 8
	cmdReceiving  = 1 << 14
	cmdRunning    = 1 << 15
	cmdATAPI      = 1<<24 | 1<<25 // and its activity light
	cmdWritable   = cmdStart | cmdReceive | cmdATAPI
	isRegisterFIS = 1 << 0
	isPIOSetupFIS = 1 << 1
	isDeviceBits  = 1 << 3
	isBufferDone  = 1 << 5
	isPlugged     = 1<<6 | 1<<22
	isBusFatal    = 1 << 29
	isTaskFile    = 1 << 30
	ieWritable    = 0xfdc0_00ff

	sctlDetect   = 0xf
	sctlWritable = 0xfff
	linkUp       = 0x113         // active, 1.5 Gbit/s, a device is present
	errPlugged   = 1<<16 | 1<<26 // in PxSERR: a drive has come or gone

	signatureATA   = 0x0000_0101
	signatureATAPI = 0xeb14_0101
)

// Drive is what is connected to the port.
type Drive interface {
	// Ready reports whether the drive can take another command.
	Ready() bool
	// Execute begins the controller's Current command. packet is the SCSI command of an ATAPI drive.
	Execute(command FIS, packet []byte)
	// Abandon makes the drive forget its commands, because the port has stopped.
	Abandon()
	// Restart is a reset of the drive.
	Restart()
}

// Controller is the registers behind the PCI function's BAR, and the command that is being executed.
type Controller struct {
	mem   bus.Memory
	line  bus.Line
	drive Drive
	atapi bool

	reportsBuffers bool

	interrupts bool // GHC.IE
	flagged    bool // the port's bit in IS
	port       port
	Current    Transfer
}

// New returns the controller for a drive. An ATAPI drive has no command queue and is always connected.
func New(mem bus.Memory, drive Drive, atapi bool) *Controller {
	return &Controller{mem: mem, drive: drive, atapi: atapi}
}

// Connect gives the controller its interrupt pin.
func (d *Controller) Connect(i bus.Interrupts) { d.line = i }

// ReportBuffers makes the controller interrupt when it has copied a buffer whose descriptor asks for that (§4.2.3.3).
func (d *Controller) ReportBuffers() { d.reportsBuffers = true }

// IsATAPI reports whether the drive is an ATAPI drive.
func (d *Controller) IsATAPI() bool { return d.atapi }

// port is the registers of the one port.
type port struct {
	list, received  [2]uint32 // the addresses of the command list and of the received FISes, low half first
	status, enabled uint32    // of interrupts
	command         uint32
	control         uint32
	issued          uint32 // a bit for each command slot
	taskFile        uint16 // the drive's error and status registers
	halted          bool   // by an error, until the driver stops the port

	// Only with a disk.
	active  uint32 // a bit for each queued command
	errors  uint32 // PxSERR
	missing bool   // the disk
}

func address(halves [2]uint32) uint64 { return uint64(halves[1])<<32 | uint64(halves[0]) }

// Load implements bus.Device. Reserved registers read as zero.
func (d *Controller) Load(off uint64, size int) (uint64, bool) {
	return bus.Load32(off, size, d.register)
}

func (d *Controller) register(off uint64) uint32 {
	p := &d.port
	switch off {
	case regCAP:
		return capabilities | bus.Bit[uint32](!d.atapi, canQueue)
	case regGHC:
		return ghcAHCI | bus.Bit[uint32](d.interrupts, ghcInterrupts)
	case regIS:
		return bus.Bit[uint32](d.flagged, 1)
	case regPI:
		return 1
	case regVS:
		return version
	case regPxCLB, regPxCLBU:
		return p.list[off/4%2]
	case regPxFB, regPxFBU:
		return p.received[off/4%2]
	case regPxIS:
		return p.status
	case regPxIE:
		return p.enabled
	case regPxCMD:
		return p.command | cmdPowered | uint32(d.Current.Slot)<<cmdSlotShift |
			bus.Bit[uint32](p.command&cmdStart != 0, cmdRunning) | bus.Bit[uint32](p.command&cmdReceive != 0, cmdReceiving)
	case regPxTFD:
		return uint32(p.taskFile)
	case regPxSIG:
		return d.signature()
	case regPxSSTS:
		return bus.Bit[uint32](p.control&sctlDetect == 0 && !p.missing, linkUp)
	case regPxSCTL:
		return p.control
	case regPxSERR:
		return p.errors
	case regPxSACT:
		return p.active
	case regPxCI:
		return p.issued
	}
	return 0
}

func (d *Controller) signature() uint32 {
	if d.atapi {
		return signatureATAPI
	}
	return signatureATA
}

// Store implements bus.Device.
func (d *Controller) Store(off uint64, size int, v uint64) bool {
	bus.Store32(off, size, v, d.setRegister)
	d.Run()
	return true
}

func (d *Controller) setRegister(off uint64, v uint32) {
	p := &d.port
	switch off {
	case regGHC:
		d.interrupts = v&ghcInterrupts != 0
		if v&ghcReset != 0 {
			d.resetController()
		}
	case regIS:
		d.flagged = d.flagged && v&1 == 0
	case regPxCLB:
		p.list[0] = v &^ 0x3ff
	case regPxCLBU:
		p.list[1] = v
	case regPxFB:
		p.received[0] = v &^ 0xff
	case regPxFBU:
		p.received[1] = v
	case regPxIS:
		p.status &^= v
	case regPxIE:
		p.enabled = v & ieWritable
	case regPxCMD:
		if p.command = v & cmdWritable; v&cmdStart == 0 {
			d.stopPort()
		}
	case regPxSCTL:
		wasDown := p.control&sctlDetect != 0
		if p.control = v & sctlWritable; wasDown && v&sctlDetect == 0 { // the end of a COMRESET
			d.stopPort()
			d.resetDrive()
		}
	case regPxSERR:
		p.errors &^= v
		p.status &^= bus.Bit[uint32](p.errors == 0 && !d.atapi, isPlugged)
	case regPxSACT:
		p.active |= bus.Bit(p.command&cmdStart != 0 && !d.atapi, v)
	case regPxCI:
		p.issued |= bus.Bit(p.command&cmdStart != 0, v)
	}
}

// resetController is GHC.HR, which keeps the port's addresses (§10.4.3).
func (d *Controller) resetController() {
	d.interrupts, d.flagged = false, false
	d.port = port{list: d.port.list, received: d.port.received, missing: d.port.missing}
	d.stopPort()
	d.resetDrive()
	d.signal()
}

// stopPort drops all commands.
func (d *Controller) stopPort() {
	d.port.issued, d.port.active, d.port.halted, d.Current = 0, 0, false, Transfer{}
	d.drive.Abandon()
	if d.port.taskFile&statusBusy != 0 {
		d.port.taskFile = StatusReady
	}
}

// signal drives the interrupt line. The port's bit in IS comes back as long as its cause remains.
func (d *Controller) signal() {
	d.flagged = d.flagged || d.port.status&d.port.enabled != 0
	d.line.Set(d.interrupts && d.flagged)
}

// resetDrive resets the drive, which answers with its signature.
func (d *Controller) resetDrive() {
	d.drive.Restart()
	f := d.Signed(StatusReady, SelfTestOK)
	f[fisFlags] = 0
	d.deliver(f)
}

// Plug connects or disconnects a disk, and tells the driver.
func (d *Controller) Plug(present bool) {
	if p := &d.port; p.missing == present {
		p.missing, p.errors, p.status = !present, p.errors|errPlugged, p.status|isPlugged
	}
}

// Reset returns to the state at power-on.
func (d *Controller) Reset() {
	d.port = port{missing: d.port.missing}
	d.resetController()
}

// State visits the registers. The drive visits Current.
func (d *Controller) State(c *state.Coder) {
	p := &d.port
	c.Bool(&d.interrupts)
	c.Bool(&d.flagged)
	for _, r := range []*uint32{&p.list[0], &p.list[1], &p.received[0], &p.received[1], &p.status, &p.enabled, &p.command, &p.control, &p.issued} {
		state.U32(c, r)
	}
	state.U16(c, &p.taskFile)
	c.Bool(&p.halted)
	if !d.atapi {
		state.U32(c, &p.active)
		state.U32(c, &p.errors)
		c.Bool(&p.missing)
	}
}
