// SPDX-License-Identifier: Apache-2.0

package virtio

import (
	"encoding/binary"

	"tandem/internal/machine/bus"
	"tandem/internal/machine/state"
)

// What a device is on a PCI bus (§4.1.2). It has as many interrupts as queues, and one
// for its configuration.
const (
	PCIVendor    = 0x1af4
	PCIDevice    = 0x1040 // and the device's kind
	PCISubsystem = 0x1100 // as QEMU's
	PCIRevision  = 1
	PCISize      = 0x4000 // of the registers

	// NoVector is the interrupt that is never sent.
	NoVector = 0xffff
)

// The registers are four structures, each in a page of its own (§4.1.4). A queue's
// doorbell is the word of its number.
const (
	pciCommon = 0x0000
	pciNotify = 0x1000
	pciISR    = 0x2000
	pciConfig = 0x3000
	pciPage   = 0x1000

	doorbellSize = 4
)

// Fields of the common configuration (§4.1.4.3).
const (
	pciDeviceFeatureSelect = 0x00
	pciDeviceFeature       = 0x04
	pciDriverFeatureSelect = 0x08
	pciDriverFeature       = 0x0c
	pciConfigVector        = 0x10 // 2 bytes
	pciNumQueues           = 0x12 // 2
	pciStatus              = 0x14 // 1
	pciGeneration          = 0x15 // 1
	pciQueueSelect         = 0x16 // 2
	pciQueueSize           = 0x18 // 2
	pciQueueVector         = 0x1a // 2
	pciQueueEnable         = 0x1c // 2
	pciQueueNotifyOff      = 0x1e // 2
	pciQueueDesc           = 0x20 // 8, as are the next two
	pciQueueDriver         = 0x28
	pciQueueDevice         = 0x30
)

// PCI is a device's registers on a PCI bus (§4.1), in the place of those of a slot. What
// they do is the Transport's.
type PCI struct{ t *Transport }

// OverPCI puts the device behind PCI; send is an interrupt by its number.
func (t *Transport) OverPCI(send func(vector uint16)) PCI {
	t.message = send
	return PCI{t}
}

// Connect gives the device the interrupt pin of its PCI function.
func (p PCI) Connect(pin bus.Line) { p.t.line = pin }

// Kind is the number of the kind of device (§5).
func (p PCI) Kind() uint16 { return uint16(p.t.backend.DeviceID()) }

// Vectors is how many interrupts the device has.
func (p PCI) Vectors() int { return len(p.t.queues) + 1 }

// Capabilities tell where the structures are in a BAR (§4.1.4).
func (p PCI) Capabilities(bar uint8) [][]byte {
	const vendorSpecific = 9
	var list [][]byte
	for _, s := range []struct {
		kind  uint8
		at    uint32
		extra []byte
	}{
		{1, pciCommon, nil},
		{2, pciNotify, []byte{doorbellSize, 0, 0, 0}},
		{3, pciISR, nil},
		{4, pciConfig, nil},
	} {
		c := []byte{vendorSpecific, 0, uint8(16 + len(s.extra)), s.kind, bar, 0, 0, 0}
		c = binary.LittleEndian.AppendUint32(c, s.at)
		c = binary.LittleEndian.AppendUint32(c, pciPage)
		list = append(list, append(c, s.extra...))
	}
	// Another way to them, for who can't use the BAR (§4.1.4.9).
	return append(list, append([]byte{vendorSpecific, 0, 20, 5}, make([]byte, 16)...))
}

// Load reads a register. Those of the common configuration have their own width only,
// or half of it where they have 8 bytes.
func (p PCI) Load(off uint64, size int) (uint64, bool) {
	switch off &^ (pciPage - 1) {
	case pciCommon:
		if size == 8 {
			return uint64(p.load(off, 4)) | uint64(p.load(off+4, 4))<<32, true
		}
		return uint64(p.load(off, size)), true
	case pciISR:
		v := p.t.interrupts
		p.t.store(RegInterruptACK, v)
		return uint64(v), true
	case pciConfig:
		return p.t.loadConfig(off-pciConfig, size), true
	}
	return 0, true
}

func (p PCI) load(off uint64, size int) uint32 {
	t := p.t
	switch {
	case size != pciWidth(off):
		return 0
	case off >= pciQueueSize:
		if q := t.selected(); q != nil {
			return q.loadPCI(off, t.queueSel)
		}
		return 0
	}
	switch off {
	case pciDeviceFeatureSelect:
		return t.deviceSel
	case pciDeviceFeature:
		return t.load(RegDeviceFeatures)
	case pciDriverFeatureSelect:
		return t.driverSel
	case pciDriverFeature:
		return word(t.features, t.driverSel)
	case pciConfigVector:
		return uint32(t.vector)
	case pciNumQueues:
		return uint32(len(t.queues))
	case pciStatus:
		return t.status &^ statusKicked
	case pciGeneration:
		return t.generation & 0xff
	case pciQueueSelect:
		return t.queueSel
	}
	return 0
}

// loadPCI reads a field of queue number n.
func (q *Queue) loadPCI(off uint64, n uint32) uint32 {
	switch off {
	case pciQueueSize:
		if q.num == 0 {
			return uint32(q.max)
		}
		return uint32(q.num)
	case pciQueueVector:
		return uint32(q.vector)
	case pciQueueEnable:
		return q.t.load(RegQueueReady)
	case pciQueueNotifyOff:
		return n
	}
	for _, ring := range []struct{ at, v uint64 }{{pciQueueDesc, q.desc}, {pciQueueDriver, q.driver}, {pciQueueDevice, q.device}} {
		if off&^4 == ring.at {
			return word(ring.v, uint32(off>>2&1))
		}
	}
	return 0
}

// Store writes a register.
func (p PCI) Store(off uint64, size int, v uint64) bool {
	switch off &^ (pciPage - 1) {
	case pciNotify:
		p.t.notify(uint32(off-pciNotify) / doorbellSize)
	case pciCommon:
		if size == 8 {
			p.store(off, 4, uint32(v))
			p.store(off+4, 4, uint32(v>>32))
		} else {
			p.store(off, size, uint32(v))
		}
	case pciConfig:
		p.t.storeConfig(off-pciConfig, size, v)
	}
	return true
}

// pciStores says which register of a slot does the same as a field.
var pciStores = [...]uint64{
	pciDeviceFeatureSelect: RegDeviceFeaturesSel,
	pciDriverFeatureSelect: RegDriverFeaturesSel,
	pciDriverFeature:       RegDriverFeatures,
	pciStatus:              RegStatus,
	pciQueueSelect:         RegQueueSel,
	pciQueueSize:           RegQueueNum,
	pciQueueDesc:           RegQueueDescLow,
	pciQueueDesc + 4:       RegQueueDescHigh,
	pciQueueDriver:         RegQueueDriverLow,
	pciQueueDriver + 4:     RegQueueDriverHigh,
	pciQueueDevice:         RegQueueDeviceLow,
	pciQueueDevice + 4:     RegQueueDeviceHigh,
}

func (p PCI) store(off uint64, size int, v uint32) {
	t, q := p.t, p.t.selected()
	switch {
	case size != pciWidth(off):
	case off == pciConfigVector:
		t.vector = p.vector(v)
	case off == pciQueueVector && q != nil:
		q.vector = p.vector(v)
	case off == pciQueueEnable && q != nil && v == 1: // only a reset stops a queue (§4.1.4.3.2)
		if q.num == 0 {
			q.num = q.max
		}
		q.store(RegQueueReady, 1)
	case off < uint64(len(pciStores)) && pciStores[off] != 0:
		t.store(pciStores[off], v)
	}
}

// vector is what the driver finds when it reads back a vector that it has set.
func (p PCI) vector(v uint32) uint16 {
	if v >= uint32(p.Vectors()) {
		return NoVector
	}
	return uint16(v)
}

// pciWidth is the width of the field at off in bytes.
func pciWidth(off uint64) int {
	switch {
	case off == pciStatus || off == pciGeneration:
		return 1
	case off >= pciConfigVector && off < pciQueueDesc:
		return 2
	}
	return 4
}

// Reset returns to power-on.
func (p PCI) Reset() { p.t.Reset() }

// State visits the device and the numbers of its interrupts.
func (p PCI) State(c *state.Coder) {
	p.t.State(c)
	state.U16(c, &p.t.vector)
	for i := range p.t.queues {
		state.U16(c, &p.t.queues[i].vector)
	}
}
