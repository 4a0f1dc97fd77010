// SPDX-License-Identifier: Apache-2.0

package image

import (
	"fmt"
	"strings"
)

// maxCommandLine is what Linux for x86-64 takes, in bytes. With more, it hangs before its first message.
const maxCommandLine = 2047

// CheckCommandLine refuses a kernel command line with which a guest would hang. The parts are those of its image and of --append.
func CheckCommandLine(a Arch, parts ...string) error {
	line := strings.TrimSpace(strings.Join(parts, " "))
	if !strings.Contains(" "+line, " console=") { // the machine adds that
		line += " console=ttyS0"
	}
	if a == AMD64 && len(line) > maxCommandLine {
		return fmt.Errorf("the kernel command line has %d bytes with the image's own arguments, and Linux takes %d: remove %d bytes from --append or from the guest's boot configuration",
			len(line), maxCommandLine, len(line)-maxCommandLine)
	}
	return nil
}
