// SPDX-License-Identifier: Apache-2.0

package pc

import (
	"slices"

	"tandem/internal/machine/core"
	"tandem/internal/machine/x86/flash"
	"tandem/internal/machine/x86/pc/layout"
)

// addFlash adds the flash memory for the variables of UEFI firmware.
func (b *Board) addFlash() {
	if initial := Variables(b.cfg.Boot); initial != nil {
		b.flash = flash.New(initial)
		b.keep(b.flash)
		b.mapMemory("flash", flash.Base, flash.Size, b.flash)
	}
}

// Flash returns the flash memory, or nil if the board has none.
func (b *Board) Flash() *flash.Device { return b.flash }

// Variables returns what the flash of a machine holds when the machine is made, or nil if it has no flash.
func Variables(boot *core.Boot) []byte {
	if boot.Mode != core.BootUEFI || len(boot.Segments) <= layout.FirmwareData {
		return nil
	}
	return boot.Segments[layout.FirmwareData].Data
}

// SetVariables replaces what Variables returns, unless that is nil.
func SetVariables(boot *core.Boot, content []byte) {
	if Variables(boot) != nil {
		boot.Segments = slices.Clone(boot.Segments) // Other machines may share them.
		boot.Segments[layout.FirmwareData].Data = content
	}
}
