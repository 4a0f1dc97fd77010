// SPDX-License-Identifier: Apache-2.0

package cdrom

import "tandem/machine/state"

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
	regPxCI   = 0x138
)

// Their bits.
const (
	// 64-bit addresses, command list override, 1.5 Gbit/s, AHCI only, several DRQ blocks, 32 command slots, one port.
	capabilities = 1<<31 | 1<<24 | 1<<20 | 1<<18 | 1<<15 | (commandSlots-1)<<8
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
	isBusFatal    = 1 << 29
	isTaskFile    = 1 << 30
	ieWritable    = 0xfdc0_00ff

	sctlDetect   = 0xf
	sctlWritable = 0xfff
	linkUp       = 0x113 // active, 1.5 Gbit/s, a device is present

	signature = 0xeb14_0101 // of an ATAPI device
)

// port is the registers of the one port.
type port struct {
	list, received  [2]uint32 // the addresses of the command list and of the received FISes, low half first
	status, enabled uint32    // of interrupts
	command         uint32
	control         uint32
	issued          uint32 // a bit for each command slot
	taskFile        uint16 // the drive's error and status registers
	halted          bool   // by an error, until the driver stops the port
}

func address(halves [2]uint32) uint64 { return uint64(halves[1])<<32 | uint64(halves[0]) }

// Load implements bus.Device. Reserved registers read as zero.
func (d *Device) Load(off uint64, size int) (uint64, bool) {
	if size == 8 {
		return uint64(d.register(off+4))<<32 | uint64(d.register(off)), true
	}
	return uint64(d.register(off&^3)>>(off%4*8)) & (1<<(8*size) - 1), true
}

func (d *Device) register(off uint64) uint32 {
	p := &d.port
	switch off {
	case regCAP:
		return capabilities
	case regGHC:
		return ghcAHCI | bit[uint32](d.interrupts, ghcInterrupts)
	case regIS:
		return bit[uint32](d.flagged, 1)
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
		return p.command | cmdPowered | uint32(d.current.slot)<<cmdSlotShift |
			bit[uint32](p.command&cmdStart != 0, cmdRunning) | bit[uint32](p.command&cmdReceive != 0, cmdReceiving)
	case regPxTFD:
		return uint32(p.taskFile)
	case regPxSIG:
		return signature
	case regPxSSTS:
		return bit[uint32](p.control&sctlDetect == 0, linkUp)
	case regPxSCTL:
		return p.control
	case regPxCI:
		return p.issued
	}
	return 0
}

// bit returns mask if set is true, and otherwise zero.
func bit[T uint8 | uint32](set bool, mask T) T {
	if set {
		return mask
	}
	return 0
}

// Store implements bus.Device. Drivers write whole registers, and narrower stores are ignored.
func (d *Device) Store(off uint64, size int, v uint64) bool {
	for i := range uint64(size / 4) {
		d.setRegister(off+4*i, uint32(v>>(32*i)))
	}
	d.run()
	return true
}

func (d *Device) setRegister(off uint64, v uint32) {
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
	case regPxCI:
		p.issued |= bit(p.command&cmdStart != 0, v)
	}
}

// resetController is GHC.HR, which keeps the port's addresses (§10.4.3).
func (d *Device) resetController() {
	d.interrupts, d.flagged = false, false
	d.port = port{list: d.port.list, received: d.port.received}
	d.stopPort()
	d.resetDrive()
	d.signal()
}

// stopPort drops all commands.
func (d *Device) stopPort() {
	d.port.issued, d.port.halted, d.current = 0, false, transfer{}
	if d.port.taskFile&statusBusy != 0 {
		d.port.taskFile = statusReady
	}
}

// signal drives the interrupt line. The port's bit in IS comes back as long as its cause remains.
func (d *Device) signal() {
	d.flagged = d.flagged || d.port.status&d.port.enabled != 0
	d.line.Set(d.interrupts && d.flagged)
}

func (p *port) state(c *state.Coder) {
	for _, r := range []*uint32{&p.list[0], &p.list[1], &p.received[0], &p.received[1], &p.status, &p.enabled, &p.command, &p.control, &p.issued} {
		state.U32(c, r)
	}
	state.U16(c, &p.taskFile)
	c.Bool(&p.halted)
}
