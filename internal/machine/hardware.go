// SPDX-License-Identifier: Apache-2.0

package machine

import (
	"fmt"
	"slices"

	"tandem/internal/machine/bus"
	"tandem/internal/machine/catalog"
	"tandem/internal/machine/core"
	"tandem/internal/machine/disk"
	"tandem/internal/machine/e1000e"
	"tandem/internal/machine/event"
	"tandem/internal/machine/nvme"
	"tandem/internal/machine/sata"
	"tandem/internal/machine/state"
	"tandem/internal/machine/virtio/net"
)

// hardDisk is a disk of any model.
type hardDisk interface {
	drive
	// Resize sets the capacity in bytes, which is 0 if the drive is empty now.
	Resize(capacity uint64)
	SetMode(event.DiskMode)
}

// card is a network card of any model.
type card interface {
	Receive(event.Frames) error
	Offloads() net.Offloads
	Waiting() bool
	SetLink(up bool)
	Link() bool
	Stats() net.Stats
}

// Slots is how many devices the machine can have.
func (c Config) Slots() int {
	if c.Arch == core.AMD64 && c.choose().Version >= HardwareVersion {
		return event.MaxSlots
	}
	return core.Slots
}

// CheckHardware refuses hardware that the machine's architecture or version does not have.
func (c *Config) CheckHardware() error {
	const day = 24 * 60 * 60
	if c.ClockOffset < -day || c.ClockOffset > day || !catalog.ValidSerial(c.Serial) {
		return fmt.Errorf("no machine has the serial number %.80q and a clock that is %d seconds ahead", c.Serial, c.ClockOffset)
	}
	for i, d := range c.Devices {
		if d.Model != Virtio && (!d.Model.IsFor(d.Kind) || d.ReadOnly) || d.Unplugged && d.Kind != NetDevice {
			return fmt.Errorf("slot %d: no device of kind %d and %v has these settings", i, d.Kind, d.Model)
		}
	}
	switch what, needsPC := c.newerHardware(); {
	case what == "":
	case needsPC && c.Arch != core.AMD64:
		return fmt.Errorf("only an amd64 guest can have %s, and this guest is for %v: leave that out", what, c.Arch)
	case c.choose().Version < HardwareVersion:
		return fmt.Errorf("machine version %d can't have %s: use version %d or later", c.Version, what, HardwareVersion)
	}
	return nil
}

// newerHardware names something of the machine that needs HardwareVersion, if there is anything.
func (c *Config) newerHardware() (what string, needsPC bool) {
	switch {
	case c.ClockOffset != 0:
		return "a hardware clock in local time", true
	case c.Serial != "":
		return "a serial number", true
	case c.IgnoreMSRs:
		return "--ignore-msrs", true
	case len(c.CDROMs()) > 1:
		return "a second CD-ROM drive", true
	}
	if c.Agent {
		what = "a port for the guest agent"
	}
	for _, d := range c.Devices {
		if d.Model != Virtio {
			return d.Model.String() + " devices", true
		}
		if d.Unplugged {
			what = "a network card with link=down"
		}
	}
	return what, false
}

func (c *Config) hardwareState(s *state.Coder) {
	for i := range c.Devices {
		state.U8(s, &c.Devices[i].Model)
		s.Bool(&c.Devices[i].Unplugged)
	}
	offset := uint32(c.ClockOffset)
	state.U32(s, &offset)
	c.ClockOffset = int32(offset)
	str(s, &c.Serial, MaxSerial)
	s.Bool(&c.IgnoreMSRs)
	s.Bool(&c.Agent)
}

// bootOrder is the configured order, followed by the disks that it leaves out. OVMF deletes the boot entries for
// devices that are not in the list, so one start from a rescue disc would cost a machine its own entries.
func (m *Machine) bootOrder() []event.DeviceID {
	order := slices.Clone(m.cfg.BootOrder)
	if len(order) == 0 || m.quirk.listedBootOnly {
		return order
	}
	for i, d := range m.cfg.Devices {
		if slot := event.DeviceID(i); d.Kind == DiskDevice && !slices.Contains(order, slot) {
			order = append(order, slot)
		}
	}
	return order
}

// UnknownMSRs lists the first MSRs that the guest has accessed on this host and that its processors lack. The list only grows.
func (m *Machine) UnknownMSRs() []uint32 {
	if b, ok := m.board.(interface{ UnknownMSRs() []uint32 }); ok {
		return b.UnknownMSRs()
	}
	return nil
}

// newModel makes a disk or a network card that is not a virtio device.
func (m *Machine) newModel(slot event.DeviceID, d Device) bus.Device {
	cfg := disk.Config{Capacity: d.Capacity, Mode: d.Disk, InFlight: m.diskInFlight()}
	switch d.Model {
	case NVMe:
		id := m.cfg.UUID
		id[len(id)-1] ^= byte(slot) + 1
		return nvme.New(slot, m.deviceMemory(), m.emit, nvme.Config{Config: cfg, Serial: d.Serial, UUID: id})
	case SATA:
		return sata.New(slot, m.deviceMemory(), m.emit, sata.Config{Config: cfg, Serial: d.Serial, Strict: m.quirk.strictDevices})
	}
	return e1000e.New(slot, m.deviceMemory(), m.emit, e1000e.Config{MAC: d.MAC, Now: m.Time, Quirks: m.quirk.e1000e})
}

// noteCard lists a new device if it is a network card.
func (m *Machine) noteCard(made bus.Device, d Device) {
	if c, ok := made.(*net.Device); ok {
		m.moderated = append(m.moderated, c)
	}
	if c, ok := made.(card); ok {
		m.cards = append(m.cards, c)
		c.SetLink(!d.Unplugged)
	}
}

// link applies an event.Link or an event.Cable. A link that an operator releases stays down until a Link says
// that the network is there.
func (m *Machine) link(c event.Control) error {
	slot, up := event.DeviceID(c.Arg>>1), c.Arg&1 != 0
	d, ok := m.device(slot).(card)
	if !ok || c.Arg >= 2*event.MaxSlots || c.Op == event.Cable && m.quirk.virtioOnly {
		return fmt.Errorf("%w: no network device for link %d", ErrInput, c.Arg)
	}
	if cfg := m.cfg.Devices[slot]; c.Op == event.Cable {
		cfg.Unplugged, up = !up, up && d.Link()
		m.describe(slot, cfg)
	}
	d.SetLink(up)
	return nil
}

// Unplugged reports whether an operator holds the link of a network card down.
func (m *Machine) Unplugged(slot event.DeviceID) bool {
	return int(slot) < len(m.cfg.Devices) && m.cfg.Devices[slot].Unplugged
}
