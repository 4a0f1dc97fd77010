// SPDX-License-Identifier: Apache-2.0

package machine

import (
	"errors"
	"fmt"
	"slices"

	"tandem/machine/bus"
	"tandem/machine/cdrom"
	"tandem/machine/core"
	"tandem/machine/event"
	"tandem/machine/x86/pc"
)

// drive is a device that asks the world for disk requests.
type drive interface {
	Done(event.DiskDone) error
	Pending() []event.DiskRequest
}

// CDROM returns the slot of the machine's CD-ROM drive, if it has one.
func (c Config) CDROM() (slot event.DeviceID, ok bool) {
	i := slices.IndexFunc(c.Devices, isCDROM)
	return event.DeviceID(max(i, 0)), i >= 0
}

func isCDROM(d Device) bool { return d.Kind == CDROMDevice }

// checkCDROM refuses a CD-ROM drive that no board has.
func (c *Config) checkCDROM() error {
	slot, ok := c.CDROM()
	if !ok {
		return nil
	}
	switch d := c.Devices[slot]; {
	case !c.Boot.Mode.PCFirmware():
		return errors.New("only an x86-64 guest that boots through UEFI or BIOS firmware can have a CD-ROM drive")
	case slices.ContainsFunc(c.Devices[slot+1:], isCDROM):
		return errors.New("a machine can have only one CD-ROM drive")
	case !cdrom.Fits(d.Capacity) || d.Disk.Own():
		return fmt.Errorf("slot %d: a CD-ROM drive can't hold a disc of %d bytes in mode %d", slot, d.Capacity, d.Disk)
	}
	return nil
}

// newCDROM puts a drive on the board, which checkCDROM has found to be a PC.
func (m *Machine) newCDROM(slot event.DeviceID, d Device) *cdrom.Device {
	return m.board.(*pc.Board).PlugCDROM(core.Slot0+core.Place(slot), func(line bus.Line) *cdrom.Device {
		return cdrom.New(slot, m.ram, line, m.emit, d.Capacity)
	})
}

// changeDisc replaces the disc in the CD-ROM drive, or takes it out.
func (m *Machine) changeDisc(d *cdrom.Device, in event.Medium) error {
	if !cdrom.Fits(in.Capacity) || (in.Capacity == 0) != (in.Source == "") || in.Mirror != "" {
		return fmt.Errorf("%w: the CD-ROM drive can't take a disc of %d bytes", ErrInput, in.Capacity)
	}
	m.describe(in.Device, Device{Kind: CDROMDevice, Capacity: in.Capacity, Medium: in.Source})
	d.Change(in.Capacity)
	return nil
}

// LoadDisc gives a restored machine the disc that its VM has now, unless it has that one already.
// No entry tells of it, so nobody may be following this machine's log.
func (m *Machine) LoadDisc(now Config) error {
	slot, ok := now.CDROM()
	if own, has := m.cfg.CDROM(); !ok || !has || own != slot || now.Devices[slot] == m.cfg.Devices[slot] {
		return nil
	}
	return m.Apply(event.Medium{Device: slot, Capacity: now.Devices[slot].Capacity, Source: now.Devices[slot].Medium})
}
