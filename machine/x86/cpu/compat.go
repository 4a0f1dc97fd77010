// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"math"

	"tandem/machine/mem"
	"tandem/machine/x86/isa"
)

// lastPage is the last page of a 32-bit address space. Translated code adds displacements in 64 bits, so its
// windows would be wrong for a register that wraps around between this page and the first. Therefore neither
// page enters a TLB.
const lastPage = 1<<32 - mem.PageSize

// isCompat reports whether the vCPU runs a 32-bit program with flat segments under a 64-bit kernel, which can
// be translated.
func (c *CPU) isCompat() bool {
	const needs, is = attrUsable | attrWrite | attrBig, attrUsable | attrWrite | attrBig | attrExec | attrDown
	if c.mode != isa.Bits32 || c.cpl != 3 || c.efer&eferLMA == 0 || c.rip >= lastPage {
		return false
	}
	for _, n := range [...]int{isa.ES, isa.CS, isa.SS, isa.DS, isa.GS} {
		s, want := &c.seg[n], uint32(needs)
		if n == isa.CS {
			want |= attrExec
		}
		if s.attr&is != want || s.limit != math.MaxUint32 || n != isa.GS && c.r[bases+n] != 0 {
			return false
		}
	}
	upper := uint64(0)
	for _, r := range c.r[:8] {
		upper |= r
	}
	return upper>>32 == 0
}
