// SPDX-License-Identifier: Apache-2.0

package loader

import (
	"tandem/internal/machine/catalog"
	"tandem/internal/machine/core"
	"tandem/internal/machine/x86/pc/layout"
)

// UEFI boots an x86-64 machine through OVMF. The variables are the initial content of its flash memory.
func UEFI(code, variables []byte) (core.Boot, error) {
	return pcFirmware(core.BootUEFI, code, variables)
}

// BIOS boots an x86-64 machine through SeaBIOS, which gets the video BIOS from the board.
func BIOS(bios, videoBIOS []byte) (core.Boot, error) {
	return pcFirmware(core.BootBIOS, bios, videoBIOS)
}

func pcFirmware(mode core.BootMode, code, data []byte) (core.Boot, error) {
	b := core.Boot{Mode: mode, Segments: []core.Segment{{Data: code}, {Data: data}}}
	return b, layout.CheckFirmware(&b, catalog.MinFirmwareRAM)
}
