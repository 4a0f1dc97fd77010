// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"tandem/host/control"
	"tandem/host/site"
	"tandem/machine"
	"tandem/machine/event"
	"tandem/nodeapi"
	"tandem/registry"
	"tandem/vmspec"
	"tandem/world"
)

const discDirUsage = "directory of the ISO images that may be inserted while the VM runs; default: the .iso files next to that of --cdrom, or in the working directory"

// addCDROM adds the CD-ROM drive, if the VM has one, and sets the boot order. It comes after the other devices.
func (v *vmFlags) addCDROM(o *vm) error {
	if !o.config.Boot.Mode.PCFirmware() {
		if err := vmspec.CheckWithoutPCFirmware(v.spec); err != nil {
			return usageError{err}
		}
		return nil
	}
	if v.spec.CDROM != "" {
		d, slot, err := v.cdrom(vmspec.Disc(v.spec))
		if err != nil {
			return err
		}
		o.add(d, slot)
	}
	o.config.BootOrder = bootOrder(v.spec, o.config.Devices)
	return nil
}

// cdrom describes a drive with the image at a path, or an empty drive.
func (v *vmFlags) cdrom(path string) (d machine.Device, slot site.Slot, err error) {
	d.Kind, slot.Discs = machine.CDROMDevice, &site.Discs{}
	if v.discDir != "" {
		if st, err := os.Stat(v.discDir); err != nil || !st.IsDir() {
			return d, slot, usageError{fmt.Errorf("--cdrom-dir %s is not a directory: give the directory of your ISO images", v.discDir)}
		}
		if slot.Discs.Dir, err = filepath.Abs(v.discDir); err != nil {
			return d, slot, err
		}
	}
	if path != "" {
		if path, d.Capacity, err = findDisc(path); err != nil {
			return d, slot, fmt.Errorf("--cdrom %w", err)
		}
		slot.Discs.Files, d.Medium = []string{path}, slot.Discs.Address(path)
		slot.Disk = d.Medium
	}
	if dir, err := filepath.Abs(filepath.Dir(path)); err == nil && v.discDir == "" {
		slot.Discs.Files = append(slot.Discs.Files, site.DiscsIn(dir)...)
	}
	return d, slot, nil
}

// findDisc returns the absolute path and the size of an ISO image on this host.
func findDisc(path string) (string, uint64, error) {
	f, size, err := site.OpenDisc(path)
	if err != nil {
		return "", 0, err
	}
	defer f.Close()
	path, err = filepath.Abs(path)
	return path, size, err
}

// resumedCDROM describes the drive of a snapshot. It holds the image of --cdrom, or else the one that it held then.
func (v *vmFlags) resumedCDROM(was machine.Device) (machine.Device, site.Slot, error) {
	name, _ := world.Disc(was.Medium)
	switch {
	case v.spec.CDROM != "":
		return v.cdrom(vmspec.Disc(v.spec))
	case name != "" && !filepath.IsAbs(name):
		name = filepath.Join(v.discDir, name)
	}
	d, slot, err := v.cdrom(name)
	if err != nil {
		err = usageError{fmt.Errorf("its CD-ROM drive held %s, which can't be read here: give --cdrom FILE or --cdrom empty", name)}
	}
	return d, slot, err
}

// bootOrder lists the slots of the devices that the firmware tries.
func bootOrder(s registry.Spec, devices []machine.Device) (slots []event.DeviceID) {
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

// absoluteDisc makes the path of --cdrom absolute, for a daemon.
func absoluteDisc(s *registry.Spec) (err error) {
	if vmspec.Disc(*s) != "" {
		s.CDROM, err = filepath.Abs(s.CDROM)
	}
	return err
}

// ownControl returns a client of the process that a name stands for, or nil for a VM of the cluster.
func ownControl(name string) *control.Client {
	if strings.Contains(name, "/") {
		return control.NewClient(name)
	}
	number, isRun := strings.CutPrefix(name, "run:")
	if pid, err := strconv.Atoi(number); isRun && err == nil {
		return control.NewRunClient(pid)
	}
	return nil
}

// withoutURL leaves only the cause of a request that reached no process.
func withoutURL(err error) error {
	if failed := (*url.Error)(nil); errors.As(err, &failed) {
		return failed.Err
	}
	return err
}

func cdromCommand() *cobra.Command {
	const vmHelp = "VM is the name of a VM in the cluster, which may be running or off, or run:PID for a tandem run,\nor the path of the --control socket of tandem replica."
	insert := asking("insert VM FILE", "Put an ISO image into a VM's CD-ROM drive", 2, 2, "a VM and an ISO image",
		func(ctx context.Context, _ *cobra.Command, a *asks, list []string) error {
			if own := ownControl(list[0]); own != nil {
				path, _, err := findDisc(list[1])
				if err != nil {
					return err
				}
				return withoutURL(own.Command("cdrom-insert", url.Values{"disk": {path}}))
			}
			path, err := filepath.Abs(list[1])
			if err != nil {
				return err
			}
			return a.client().InsertDisc(ctx, list[0], nodeapi.InsertRequest{File: path})
		})
	insert.Long = "The image replaces the one that is in the drive. In a cluster, only one host needs to have the file. The\n" +
		"command copies it to the hosts of the VM first, which takes a while for a large image.\n\n" + vmHelp
	insert.Example = "  tandem cdrom insert db rescue.iso\n  tandem cdrom insert run:1234 disc2.iso"
	eject := asking("eject VM", "Take the ISO image out of a VM's CD-ROM drive", 1, 1, "a VM",
		func(ctx context.Context, _ *cobra.Command, a *asks, list []string) error {
			if own := ownControl(list[0]); own != nil {
				return withoutURL(own.Command("cdrom-eject", nil))
			}
			return a.client().EjectDisc(ctx, list[0])
		})
	eject.Long = "The image is taken out even if the guest has locked the drive, so unmount it in the guest first.\n\n" + vmHelp
	eject.Example = "  tandem cdrom eject db"
	c := &cobra.Command{Use: "cdrom", Short: "Change the disc in a VM's CD-ROM drive", Example: "  tandem cdrom insert db rescue.iso"}
	group(c)
	c.AddCommand(insert, eject)
	return c
}
