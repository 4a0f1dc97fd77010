// SPDX-License-Identifier: Apache-2.0

package virtio

// The legacy interface on PCI (§4.1.4.10), which drivers from before Virtio 1.0 use: ports, with the device's
// configuration behind them.
const (
	legacyDeviceFeatures = 0x00 // 4 bytes
	legacyDriverFeatures = 0x04 // 4
	legacyQueuePage      = 0x08 // 4
	legacyQueueSize      = 0x0c // 2
	legacyQueueSelect    = 0x0e // 2
	legacyQueueNotify    = 0x10 // 2
	legacyStatus         = 0x12 // 1
	legacyISR            = 0x13 // 1
	legacyConfigVector   = 0x14 // 2; this field and the next exist only while MSI-X is enabled
	legacyQueueVector    = 0x16 // 2

	legacyPage = 4096

	// LegacySize is the number of ports.
	LegacySize = 0x80
)

// TransitionalID is the PCI device ID that says that a device has both interfaces (§4.1.2.1). Kinds of
// devices that are newer than Virtio 1.0 have none.
func (p PCI) TransitionalID() (id uint16, ok bool) {
	ids := [...]uint16{1: 0x1000, 2: 0x1001, 3: 0x1003, 4: 0x1005, 5: 0x1002}
	if int(p.Kind()) < len(ids) {
		id = ids[p.Kind()]
	}
	return id, id != 0
}

// Legacy is the legacy interface of a device. It has no state of its own.
type Legacy struct {
	PCI      PCI
	UsesMSIX func() bool
}

func (l Legacy) configAt() uint64 {
	if l.UsesMSIX() {
		return legacyQueueVector + 2
	}
	return legacyConfigVector
}

// Load reads a register.
func (l Legacy) Load(off uint64, size int) (uint64, bool) {
	t := l.PCI.t
	if at := l.configAt(); off >= at {
		return t.loadConfig(off-at, size), true
	}
	var v uint64
	switch q := t.selected(); {
	case off == legacyDeviceFeatures:
		v = t.offered()
	case off == legacyDriverFeatures:
		v = t.features
	case off == legacyQueuePage && q != nil && q.ready:
		v = q.desc / legacyPage
	case off == legacyQueueSize && q != nil:
		v = uint64(q.max)
	case off == legacyQueueSelect:
		v = uint64(t.queueSel)
	case off == legacyStatus:
		v = uint64(t.status &^ (StatusFeaturesOK | statusKicked))
	case off == legacyISR:
		v, _ = l.PCI.Load(pciISR, 1)
	case off == legacyConfigVector:
		v = uint64(t.vector)
	case off == legacyQueueVector && q != nil:
		v = uint64(q.vector)
	}
	return v & (1<<(8*size) - 1), true
}

// Store writes a register.
func (l Legacy) Store(off uint64, size int, v uint64) bool {
	t := l.PCI.t
	if at := l.configAt(); off >= at {
		t.storeConfig(off-at, size, v)
		return true
	}
	switch q := t.selected(); {
	case off == legacyDriverFeatures && t.status&StatusFeaturesOK == 0:
		t.features = uint64(uint32(v & t.offered()))
	case off == legacyQueuePage && q != nil:
		q.placeLegacy(uint64(uint32(v)) * legacyPage)
	case off == legacyQueueSelect:
		t.queueSel = uint32(uint16(v))
	case off == legacyQueueNotify:
		// Legacy drivers may use the device before they have set DRIVER_OK (§3.1.2).
		t.setStatus(StatusFeaturesOK | StatusDriverOK)
		t.notify(uint32(uint16(v)))
	case off == legacyStatus && v&StatusDriverOK != 0:
		t.setStatus(uint32(uint8(v)) | StatusFeaturesOK)
	case off == legacyStatus:
		t.setStatus(uint32(uint8(v)))
	case off == legacyConfigVector:
		l.PCI.store(pciConfigVector, size, uint32(v))
	case off == legacyQueueVector:
		l.PCI.store(pciQueueVector, size, uint32(v))
	}
	return true
}

// placeLegacy starts a queue whose parts follow each other from addr on (§2.7.2), or stops it if addr is 0.
func (q *Queue) placeLegacy(addr uint64) {
	q.store(RegQueueReady, 0)
	if addr == 0 {
		return
	}
	n := uint64(q.max)
	q.num, q.desc, q.driver = q.max, addr, addr+16*n
	q.device = (q.driver + 6 + 2*n + legacyPage - 1) &^ (legacyPage - 1)
	q.store(RegQueueReady, 1)
}
