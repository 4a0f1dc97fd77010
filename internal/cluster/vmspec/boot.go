// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"errors"
	"slices"
	"strings"

	"tandem/client"
)

// The kinds of device in a boot order.
const (
	BootDisk    = "disk"
	BootCDROM   = "cdrom"
	BootNetwork = "network"
)

// BootOrder returns the kinds of device that the firmware tries, in order. By default an installed
// system wins, and an empty disk falls through to the installer on the CD-ROM.
func BootOrder(s client.PlainSettings) []string {
	if s.BootOrder == "" {
		return []string{BootDisk, BootCDROM}
	}
	return strings.Split(s.BootOrder, ",")
}

// Disc returns the path of the ISO image in one of a VM's CD-ROM drives, or "" if there is none.
func (s Spec) Disc(drive int) string {
	if path := *s.CDROMs()[drive]; path != client.EmptyDrive {
		return path
	}
	return ""
}

// CheckWithoutPCFirmware refuses the settings that only a VM with UEFI or BIOS firmware can have.
func (s Spec) CheckWithoutPCFirmware() error {
	if s.CDROM != "" || s.BootOrder != "" {
		return errors.New("--cdrom and --boot-order need an x86-64 guest that boots through firmware: give --firmware uefi or --firmware bios")
	}
	return nil
}

func checkBootOrder(s *client.Spec) error {
	order := BootOrder(s.PlainSettings)
	for i, kind := range order {
		if !slices.Contains([]string{BootDisk, BootCDROM, BootNetwork}, kind) || slices.Contains(order[:i], kind) {
			return errors.New("give disk, cdrom and network at most once each, separated by commas, such as cdrom,disk")
		}
	}
	return nil
}
