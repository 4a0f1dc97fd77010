// SPDX-License-Identifier: Apache-2.0

// Package layout says where a PC expects its kernel and its firmware. The loader needs that without the PC's processor.
package layout

import (
	"errors"
	"fmt"

	"tandem/internal/machine/catalog"
	"tandem/internal/machine/core"
	"tandem/internal/machine/mem"
	"tandem/internal/machine/x86/flash"
)

// Physical addresses for a kernel that is booted directly.
const (
	// BootParams is struct boot_params, of which the loader writes the kernel's setup header.
	BootParams = 0x1_0000
	// HighMemory is where the RAM begins that systems are loaded to.
	HighMemory = 0x10_0000
)

// Sizes of firmware. It is taken from the machine's RAM, as is the video memory.
const (
	MaxFirmware = 4 << 20
	maxBIOS     = 256 << 10 // it must fit between the VGA's window and 1 MiB
)

// The segments of a core.Boot with firmware.
const (
	FirmwareCode = 0 // it ends at 4 GiB
	FirmwareData = 1 // UEFI's variables, or the video BIOS
)

// CheckFirmware refuses firmware that the board cannot start.
func CheckFirmware(boot *core.Boot, ram uint64) error {
	if len(boot.Segments) != 2 {
		return errors.New("the description of the firmware is damaged")
	}
	code, data := len(boot.Segments[FirmwareCode].Data), len(boot.Segments[FirmwareData].Data)
	switch {
	case code == 0 || code%mem.PageSize != 0 || code+data > MaxFirmware || boot.Mode == core.BootBIOS && code > maxBIOS ||
		boot.Mode == core.BootUEFI && data != flash.Size:
		return fmt.Errorf("firmware of %d and %d bytes does not fit the machine: fetch it again", code, data)
	case ram < catalog.MinFirmwareRAM:
		return fmt.Errorf("a machine with firmware needs at least %d MiB of memory: give it more", catalog.MinFirmwareRAM>>20)
	}
	return nil
}
