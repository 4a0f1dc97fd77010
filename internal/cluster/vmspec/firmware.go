// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"errors"
	"fmt"

	"tandem/internal/base/bytesize"
	"tandem/internal/machine/catalog"
)

// CheckPCFirmware refuses the settings that a VM with UEFI or BIOS firmware cannot have.
func (s Spec) CheckPCFirmware() error {
	if s.Kernel != "" || s.Initrd != "" || s.Append != "" {
		return errors.New("with UEFI or BIOS firmware, the boot loader on the disk chooses the kernel and its command line: leave out --kernel, --initrd and --append")
	}
	if s.Memory < catalog.MinFirmwareRAM {
		return fmt.Errorf("--memory %s: a VM with UEFI or BIOS firmware needs at least %s", bytesize.Format(s.Memory), bytesize.Format(catalog.MinFirmwareRAM))
	}
	return nil
}
