// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"

	"github.com/spf13/pflag"

	"tandem/machine"
)

// machineVersion is the value of --machine-version; 0 is the newest.
type machineVersion uint32

const versionUsage = "version of the virtual hardware, for a VM whose copies may run on an older tandem; 0 means the newest"

func (v machineVersion) check() error {
	if v != 0 && !machine.Runs(uint32(v)) {
		return usageError{fmt.Errorf("--machine-version %d: this tandem runs %d to %d", v, machine.Oldest, machine.Version)}
	}
	return nil
}

// mmuMode is the value of --mmu; empty, it is left to the machine's version.
type mmuMode string

const (
	oldMMU      = "sv57" // of version 6, which help prints behind mmuUsage
	avx512Usage = "give an x86-64 guest AVX-512, for faster cryptography and mathematics on hosts that support it"
	mmuUsage    = "largest address translation mode of a RISC-V guest: sv39, sv48 or sv57; a new machine gets sv48, because OpenJDK refuses sv57, and only --machine-version 6 keeps the old"
)

var _ pflag.Value = (*mmuMode)(nil)

// Set implements pflag.Value.
func (m *mmuMode) Set(s string) error {
	*m = mmuMode(s)
	return nil
}

// String implements pflag.Value.
func (m *mmuMode) String() string { return orElse(string(*m), oldMMU) }

// Type implements pflag.Value.
func (m *mmuMode) Type() string { return "string" }

func (m mmuMode) levels() (int, error) {
	levels, ok := map[mmuMode]int{"": 0, "sv39": 3, "sv48": 4, "sv57": 5}[m]
	if !ok {
		return 0, usageError{fmt.Errorf("--mmu %s: choose sv39, sv48 or sv57", string(m))}
	}
	return levels, nil
}
