// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"slices"

	"tandem/internal/machine/state"
)

// platform is the state that firmware and systems other than Linux expect of a processor. A machine with
// Quirks.LinuxOnly has none of it.
//
// The memory type range registers (MTRRs) only store their values, because there is no cache to configure.
// The machine-check banks never log an error.
type platform struct {
	defaultType uint64
	fixed       [len(fixedMTRRs)]uint64
	variable    [2 * variableMTRRs]uint64 // base and mask of each range
	checkEnable uint64                    // MCG_CTL
	banks       [checkBanks]uint64        // MCi_CTL

	// These are constant with Quirks.ConstantChecks.
	details     [2 * checkBanks]uint64 // MCi_ADDR and MCi_MISC
	miscChanged uint64                 // the bits in which IA32_MISC_ENABLE differs from fastStrings

	firmware bool // the processor began at the reset vector, and INIT sends it there again
}

// Memory type range registers (SDM vol. 3, 12.11) and machine checks (16.3).
const (
	msrMTRRCap      = 0xfe
	msrMiscEnable   = 0x1a0
	msrMTRRVariable = 0x200
	msrMTRRDefault  = 0x2ff
	msrMCGControl   = 0x17b
	msrBanks        = 0x400 // each has CTL, STATUS, ADDR and MISC

	variableMTRRs = 8
	checkBanks    = 4

	mtrrFixedOn = 1 << 10 // in the default type
	mtrrOn      = 1 << 11 // in the default type and in a mask
	writeBack   = 6

	fastStrings = 1 // in IA32_MISC_ENABLE
)

var fixedMTRRs = [...]uint32{0x250, 0x258, 0x259, 0x268, 0x269, 0x26a, 0x26b, 0x26c, 0x26d, 0x26e, 0x26f}

// constantRange is MSRs that always read the same and ignore writes.
type constantRange struct {
	first, last uint32
	value       uint64
}

// constantMSRs are those that systems access without consulting CPUID.
var constantMSRs = [...]constantRange{
	{0x17, 0x17, 0},   // IA32_PLATFORM_ID
	{0x2a, 0x2a, 0},   // EBL_CR_POWERON
	{0x3a, 0x3a, 1},   // IA32_FEATURE_CONTROL: locked, with no feature enabled
	{0x3b, 0x3b, 0},   // IA32_TSC_ADJUST
	{0x79, 0x79, 0},   // IA32_BIOS_UPDT_TRIG
	{0xc1, 0xc2, 0},   // IA32_PMC0 and 1
	{0x186, 0x187, 0}, // IA32_PERFEVTSEL0 and 1
	{msrMiscEnable, msrMiscEnable, fastStrings},
	{0x1d9, 0x1d9, 0}, // IA32_DEBUGCTL
	{0x1db, 0x1de, 0}, // the last branch and the last exception

	{0xc001_0000, 0xc001_0007, 0}, // AMD's four performance counters and their event selectors
	{0xc001_001a, 0xc001_001a, 0}, // TOP_MEM
	{0xc001_001b, 0xc001_001b, 0}, // CLK_CTL
	{0xc001_001d, 0xc001_001d, 0}, // TOP_MEM2
	{0xc001_0020, 0xc001_0020, 0}, // PATCH_LOADER
	{0xc001_0058, 0xc001_0058, 0}, // MMIO_CONF_BASE
	{0xc001_0112, 0xc001_0113, 0}, // SMM_ADDR and SMM_MASK
	{0xc001_0117, 0xc001_0117, 0}, // VM_HSAVE_PA
	{0xc001_1020, 0xc001_1023, 0}, // LS_CFG, IC_CFG, DC_CFG and TW_CFG
	{0xc001_102a, 0xc001_102a, 0}, // BU_CFG2
	{0xc001_102c, 0xc001_102c, 0}, // EX_CFG
}

// familyMSRs are further ones that systems infer from the processor's family. A machine with Quirks.FewerInstructions lacks them.
var familyMSRs = [...]constantRange{
	{0xc001_0061, 0xc001_006b, 0},      // the limit, control, status and definitions of P-states, none of which is enabled
	{0xc001_0114, 0xc001_0114, 3 << 3}, // VM_CR: SVM is disabled and locked
	{0xc001_0140, 0xc001_0141, 0},      // the length and status of OSVW
	{0xc001_0200, 0xc001_020b, 0},      // the six core performance counters and their event selectors
	{0xc001_102e, 0xc001_102e, 0},      // BP_CFG
}

func constantMSR(n uint32, q Quirks) (v uint64, ok bool) {
	has := func(m constantRange) bool { return m.first <= n && n <= m.last }
	if i := slices.IndexFunc(constantMSRs[:], has); i >= 0 {
		return constantMSRs[i].value, true
	}
	if i := slices.IndexFunc(familyMSRs[:], has); i >= 0 && !q.FewerInstructions {
		return familyMSRs[i].value, true
	}
	return 0, n >= msrBanks && n < msrBanks+4*checkBanks // no error is logged
}

// stored finds a register that keeps its value. It also returns the bits that may be set, and how many of the
// low bytes are memory types.
func (p *platform) stored(n uint32, q Quirks) (r *uint64, valid uint64, types int) {
	const page = 1<<PhysicalBits - 1<<12
	switch i := slices.Index(fixedMTRRs[:], n); {
	case i >= 0:
		return &p.fixed[i], ^uint64(0), 8
	case n == msrMTRRDefault:
		return &p.defaultType, mtrrOn | mtrrFixedOn | 0xff, 1
	case n-msrMTRRVariable < 2*variableMTRRs && n%2 == 0:
		return &p.variable[n-msrMTRRVariable], page | 0xff, 1
	case n-msrMTRRVariable < 2*variableMTRRs:
		return &p.variable[n-msrMTRRVariable], page | mtrrOn, 0
	case n == msrMCGControl:
		return &p.checkEnable, ^uint64(0), 0
	case n-msrBanks < 4*checkBanks && n%4 == 0:
		return &p.banks[(n-msrBanks)/4], ^uint64(0), 0
	case n-msrBanks < 4*checkBanks && n%4 >= 2 && !q.ConstantChecks:
		return &p.details[(n-msrBanks)/4*2+n%2], ^uint64(0), 0
	}
	return nil, 0, 0
}

func (p *platform) read(n uint32, q Quirks) (v uint64, ok bool) {
	switch r, _, _ := p.stored(n, q); {
	case r != nil:
		return *r, true
	case n == msrMiscEnable:
		return fastStrings ^ p.miscChanged, true
	case n == msrMTRRCap:
		return variableMTRRs | 1<<8 | 1<<10, true // fixed ranges and write combining
	case n == msrMCGCap:
		return checkBanks | 1<<8, true // MCG_CTL exists
	}
	return constantMSR(n, q)
}

func (p *platform) write(n uint32, v uint64, q Quirks) (ok bool) {
	switch {
	case q.ConstantChecks:
	case n == msrMiscEnable: // no bit has an effect
		p.miscChanged = v ^ fastStrings
		return true
	case n-msrBanks < 4*checkBanks && !validInBank(n, v):
		return false
	}
	r, valid, types := p.stored(n, q)
	if r == nil {
		_, ok = constantMSR(n, q)
		return ok
	}
	for i := range types {
		if t := uint8(v >> (8 * i)); t > writeBack || t == 2 || t == 3 {
			return false
		}
	}
	if v&^valid != 0 {
		return false
	}
	*r = v
	return true
}

// validInBank reports whether a register of a machine-check bank accepts a value. MCi_STATUS can only be cleared. MCi_CTL
// takes all ones too, apart from two bits that systems clear to work around errata.
func validInBank(n uint32, v uint64) bool {
	const errata = 1<<10 | 1
	return v == 0 || n%4 >= 2 || n%4 == 0 && v|errata == ^uint64(0)
}

func (p *platform) state(s *state.Coder, q Quirks) {
	state.U64(s, &p.defaultType)
	state.U64(s, &p.checkEnable)
	for _, list := range [...][]uint64{p.fixed[:], p.variable[:], p.banks[:]} {
		for i := range list {
			state.U64(s, &list[i])
		}
	}
	s.Bool(&p.firmware)
	if !q.ConstantChecks {
		state.U64(s, &p.miscChanged)
		for i := range p.details {
			state.U64(s, &p.details[i])
		}
	}
}
