// SPDX-License-Identifier: Apache-2.0

package assemble

import (
	"fmt"
	"os"
	"path/filepath"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/core/world"
	"tandem/internal/host/site"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// addCDROM adds the CD-ROM drives, if the VM has any, and sets the boot order. They come after the other devices.
func (v *Settings) addCDROM(o *VM) error {
	if !o.Config.Boot.Mode.PCFirmware() {
		if err := v.Spec.CheckWithoutPCFirmware(); err != nil {
			return usageError{err}
		}
		return nil
	}
	for drive, given := range v.Spec.CDROMs() {
		if *given == "" {
			continue
		}
		d, slot, err := v.cdrom(drive, v.Spec.Disc(drive))
		if err != nil {
			return err
		}
		o.add(d, slot)
	}
	o.Config.BootOrder = bootOrder(v.Spec.PlainSettings, o.Config.Devices)
	return nil
}

// cdromFlags are the flags of the drives.
var cdromFlags = [machine.MaxCDROMs]string{"--cdrom", "--second-cdrom"}

// cdrom describes a drive with the image at a path, or an empty drive.
func (v *Settings) cdrom(drive int, path string) (d machine.Device, slot site.Slot, err error) {
	d.Kind, slot.Discs = machine.CDROMDevice, &site.Discs{}
	if v.DiscDir != "" {
		if st, err := os.Stat(v.DiscDir); err != nil || !st.IsDir() {
			return d, slot, usageError{fmt.Errorf("--cdrom-dir %s is not a directory: give the directory of your ISO images", v.DiscDir)}
		}
		if slot.Discs.Dir, err = filepath.Abs(v.DiscDir); err != nil {
			return d, slot, err
		}
	}
	if path != "" {
		if path, d.Capacity, err = FindDisc(path); err != nil {
			return d, slot, fmt.Errorf("%s %w", cdromFlags[drive], err)
		}
		slot.Discs.Files, d.Medium = []string{path}, slot.Discs.Address(path)
		slot.Disk = d.Medium
	}
	if dir, err := filepath.Abs(filepath.Dir(path)); err == nil && v.DiscDir == "" {
		slot.Discs.Files = append(slot.Discs.Files, site.DiscsIn(dir)...)
	}
	return d, slot, nil
}

// FindDisc returns the absolute path and the size of an ISO image on this host.
func FindDisc(path string) (string, uint64, error) {
	f, size, err := site.OpenDisc(path)
	if err != nil {
		return "", 0, err
	}
	defer f.Close()
	path, err = filepath.Abs(path)
	return path, size, err
}

// resumedCDROM describes a drive of a snapshot. It holds the image of its flag, or else the one that it held then.
func (v *Settings) resumedCDROM(drive int, was machine.Device) (machine.Device, site.Slot, error) {
	name, _ := world.Disc(was.Medium)
	switch {
	case *v.Spec.CDROMs()[drive] != "":
		return v.cdrom(drive, v.Spec.Disc(drive))
	case name != "" && !filepath.IsAbs(name):
		name = filepath.Join(v.DiscDir, name)
	}
	d, slot, err := v.cdrom(drive, name)
	if err != nil {
		err = usageError{fmt.Errorf("its CD-ROM drive held %s, which can't be read here: give %s FILE or %[2]s empty", name, cdromFlags[drive])}
	}
	return d, slot, err
}

// bootOrder lists the slots of the devices that the firmware tries.
func bootOrder(s client.PlainSettings, devices []machine.Device) (slots []event.DeviceID) {
	kinds := map[string]machine.DeviceKind{vmspec.BootDisk: machine.DiskDevice, vmspec.BootCDROM: machine.CDROMDevice, vmspec.BootNetwork: machine.NetDevice}
	for _, kind := range vmspec.BootOrder(s) {
		for i, d := range devices {
			if d.Kind == kinds[kind] {
				slots = append(slots, event.DeviceID(i))
			}
		}
	}
	return slots
}
