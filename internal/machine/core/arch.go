// SPDX-License-Identifier: Apache-2.0

package core

import "fmt"

// Arch is the architecture of a guest.
type Arch uint8

const (
	RISCV64 Arch = iota
	AMD64
)

// Arches are the names of all architectures, by number: Debian's.
var Arches = [...]string{RISCV64: "riscv64", AMD64: "amd64"}

func (a Arch) String() string {
	if int(a) < len(Arches) {
		return Arches[a]
	}
	return fmt.Sprintf("architecture %d", uint8(a))
}
