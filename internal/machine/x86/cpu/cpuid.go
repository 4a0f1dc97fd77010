// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"math/bits"

	"tandem/internal/machine/x86/apic"
	"tandem/internal/machine/x86/isa"
)

// signature is family 19h, model 11h, stepping 1: AMD's fourth generation. For that model Linux applies few
// mitigations, and none of its workarounds for newer families.
const signature = 0x00a1_0f11

const (
	tsaFillNo = 7  // in ECX of leaf 80000021h
	sha       = 29 // in EBX of leaf 7
	rdrand    = 30 // in ECX of leaf 1
	rdseed    = 18 // in EBX of leaf 7
	xsaveopt  = 0  // in EAX of leaf 0Dh, subleaf 1
	cmpLegacy = 1  // in ECX of leaf 80000001h: leaf 1 counts cores, not threads
	mtrr      = 12 // in EDX of leaves 1 and 80000001h
	lockedCR8 = 4  // in ECX of leaf 80000001h: LOCK MOV CR0 means CR8, which it never has here

	hypervisorLeaf = 0x4000_0000
	timingLeaf     = 0x4000_0010 // VMware's, which other hypervisors have adopted
	tscKHz         = 1_000_000
)

// leaf is one answer of CPUID. The handler cpuid fills in what depends on the vCPU or its registers.
type leaf struct{ eax, sub, a, b, c, d uint32 }

func flagBits(n ...uint) (v uint32) {
	for _, i := range n {
		v |= 1 << i
	}
	return v
}

// common are the features that leaf 1 and 80000001h both tell, in EDX: FPU DE PSE TSC MSR PAE
// MCE CX8 APIC MTRR PGE MCA CMOV PAT PSE36 MMX FXSR.
var common = flagBits(0, 2, 3, 4, 5, 6, 7, 8, 9, mtrr, 13, 14, 15, 16, 17, 23, 24)

// leaves are AMD's (APM vol. 3, appendix E) and KVM's (Linux Documentation/virt/kvm/x86/cpuid.rst).
//
// They report that the processor has no speculation vulnerabilities. A guest's mitigations would cost steps
// and never reach a real processor, and its clock, which counts steps, cannot measure the state of a cache.
var leaves = []leaf{
	{0, 0, 0xd, 0x6874_7541, 0x444d_4163, 0x6974_6e65}, // AuthenticAMD
	// SSE3 PCLMULQDQ SSSE3 FMA CX16 PCID SSE4.1 SSE4.2 x2APIC MOVBE POPCNT TSC-deadline AES XSAVE
	// AVX F16C hypervisor; SEP CLFLUSH SSE SSE2
	{1, 0, signature, 8 << 8, flagBits(0, 1, 9, 12, 13, 17, 19, 20, 21, 22, 23, 24, 25, 26, 28, 29, 31), common | flagBits(11, 19, 25, 26)},
	{6, 0, flagBits(2), 0, 0, 0}, // ARAT
	// FSGSBASE BMI1 AVX2 SMEP BMI2 ERMS INVPCID ADX SMAP SHA; UMIP RDPID; FSRM
	{7, 0, 0, flagBits(0, 3, 5, 7, 8, 9, 10, 19, 20, sha), flagBits(2, 22), flagBits(4)},
	{0xb, 0, 0, 1, 0x100, 0}, // one thread a core
	{0xb, 1, 0, 0, 0x201, 0}, // the cores
	{0xd, 0, xcr0Known, 0, xsaveSize, 0},
	{0xd, 2, 256, 576, 0, 0},                                        // the upper halves of YMM
	{hypervisorLeaf, 0, timingLeaf, 0x4b4d_564b, 0x564b_4d56, 0x4d}, // KVMKVMKVM
	{0x4000_0001, 0, flagBits(0, 1, 3, 24), 0, 0, 0},                // the clock, by old and new MSRs, stable; no delay for I/O
	{timingLeaf, 0, tscKHz, tscKHz, 0, 0},                           // the rates of the TSC and of the APIC's timer
	{0x8000_0000, 0, 0x8000_0021, 0x6874_7541, 0x444d_4163, 0x6974_6e65},
	// LAHF ABM PREFETCHW; SYSCALL NX MMXEXT 1GB RDTSCP LM
	{0x8000_0001, 0, signature, 0, flagBits(0, 5, 8), common | flagBits(11, 20, 22, 26, 27, 29)},
	{0x8000_0002, 0, 0x646e_6174, 0x7620_6d65, 0x7574_7269, 0x4320_6c61}, // tandem virtual C
	{0x8000_0003, 0, 0x0000_5550, 0, 0, 0},                               // PU
	{0x8000_0005, 0, 0, 0, 32<<24 | 8<<16 | 1<<8 | 64, 32<<24 | 8<<16 | 1<<8 | 64},
	{0x8000_0006, 0, 0, 0, 1024<<16 | 6<<12 | 1<<8 | 64, 0},
	{0x8000_0007, 0, 0, 0, 0, flagBits(8)},                            // invariant TSC
	{0x8000_0008, 0, PhysicalBits | 48<<8, flagBits(2, 26, 29), 0, 0}, // x87 pointers are always saved; SSB_NO BTC_NO
	// LFENCE waits, a null selector clears the base, automatic IBRS, SRSO_NO twice; TSA_SQ_NO TSA_L1_NO TSA_FILL_NO
	{0x8000_0021, 0, flagBits(2, 6, 8, 29, 30), 0, flagBits(1, 2, tsaFillNo), 0},
}

func find(eax, sub uint32) (l leaf) {
	for i := range leaves {
		if l := leaves[i]; l.eax == eax && (l.sub == sub || l.sub == 0 && eax != 0xb && eax != 0xd) {
			return l
		}
	}
	return leaf{eax: eax, sub: sub}
}

const apicEnabled = 1 << 11 // in apic.MSRBase

func cpuid(c *CPU, _ *inst) next {
	l := find(uint32(c.r[isa.RAX]), uint32(c.r[isa.RCX]))
	n := uint32(len(c.sys.CPUs))
	width := uint32(bits.Len32(n - 1))
	if base, _ := c.local.ReadMSR(apic.MSRBase); base&apicEnabled == 0 && (l.eax == 1 || l.eax == 0x8000_0001) {
		l.d &^= 1 << 9
	}
	if c.sys.Quirks.LinuxOnly {
		l.makeLinuxOnly()
	}
	if !c.sys.Quirks.FewerInstructions {
		l.complete(n)
	}
	switch l.eax {
	case 1:
		l.b |= uint32(c.id)<<24 | min(n, 255)<<16
		if n > 1 {
			l.d |= 1 << 28
		}
		if c.cr4&cr4OSXSAVE != 0 {
			l.c |= 1 << 27
		}
	case 0xb:
		if l.d = uint32(c.id); l.sub == 1 {
			l.a, l.b = width, n
		}
		l.c |= l.sub & 0xff
	case 0xd:
		if l.sub == 0 {
			l.b = enabledSize(c.xcr0)
		}
		if c.sys.AVX512 {
			l.tellWideArea()
		}
	case 0x8000_0008:
		l.c = n - 1 | width<<12
	case 7:
		if c.sys.Quirks.SHAUnsaid {
			l.b &^= 1 << sha
		}
		if c.sys.AVX512 {
			l.b, l.c = l.b|wideB, l.c|wideC
		}
	case 0x8000_0021:
		if c.sys.Quirks.TSAFillUnsaid {
			l.c &^= 1 << tsaFillNo
		}
	}
	c.r[isa.RAX], c.r[isa.RBX], c.r[isa.RCX], c.r[isa.RDX] = uint64(l.a), uint64(l.b), uint64(l.c), uint64(l.d)
	return goOn
}

// completions are the bits that a machine with Quirks.FewerInstructions lacks. With them the processor is an EPYC 9004
// (Genoa) as a guest sees it, apart from the differences that TestProcessorCouldExist lists.
var completions = []leaf{
	{eax: 1, c: flagBits(rdrand)},
	{eax: 7, b: flagBits(rdseed, 23, 24)}, // CLFLUSHOPT CLWB
	{eax: 0xd, sub: 1, a: flagBits(xsaveopt)},
	{eax: 0x8000_0001, c: flagBits(9)},                 // OSVW, with no erratum to work around
	{eax: 0x8000_0005, a: 0xff48_ff40, b: 0xff48_ff40}, // the first TLBs: 72 entries for data and 64 for code
	// The second TLBs: 3072 entries for data and 512 for code. The third cache: 32 MiB in 16 ways.
	{eax: 0x8000_0006, a: 0x8c00_2200, b: 0x8c00_6200, d: 64<<18 | 8<<12 | 1<<8 | 64},
	{eax: 0x8000_0008, b: flagBits(0, 9)}, // CLZERO WBNOINVD
}

// complete adds the completions to an answer of one of n vCPUs.
func (l *leaf) complete(n uint32) {
	for _, more := range completions {
		if more.eax == l.eax && more.sub == l.sub {
			l.a, l.b, l.c, l.d = l.a|more.a, l.b|more.b, l.c|more.c, l.d|more.d
		}
	}
	if l.eax == 0x8000_0001 && n > 1 {
		l.c |= 1 << cmpLegacy
	}
}

// makeLinuxOnly changes an answer to that of a machine with Quirks.LinuxOnly.
func (l *leaf) makeLinuxOnly() {
	switch l.eax {
	case 1:
		l.d &^= 1 << mtrr
	case 0x8000_0001:
		l.d &^= 1 << mtrr
		l.c |= 1 << lockedCR8
	case hypervisorLeaf:
		l.a = hypervisorLeaf + 1
	case timingLeaf:
		l.a, l.b = 0, 0
	}
}
