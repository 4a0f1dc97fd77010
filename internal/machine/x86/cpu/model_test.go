// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"tandem/internal/machine/x86/hosttest"
	"tandem/internal/machine/x86/isa"
)

var clzero = []byte{0x0f, 0x01, 0xfc}

// genoa has the feature bits of an EPYC 9004 as QEMU's model EPYC-Genoa offers them to a guest, by Linux's names.
// A name in parentheses is a bit which that model lacks.
var genoa = []struct {
	leaf, sub uint64
	register  uint8
	names     [32]string
}{
	{1, 0, isa.RCX, [32]string{0: "sse3", 1: "pclmulqdq", 3: "monitor", 9: "ssse3", 12: "fma", 13: "cx16", 17: "pcid", 19: "sse4_1",
		20: "sse4_2", 21: "(x2apic)", 22: "movbe", 23: "popcnt", 24: "(tsc_deadline_timer)", 25: "aes", 26: "xsave", 27: "osxsave", 28: "avx",
		29: "f16c", 30: "rdrand", 31: "(hypervisor)"}},
	{1, 0, isa.RDX, [32]string{0: "fpu", 1: "vme", 2: "de", 3: "pse", 4: "tsc", 5: "msr", 6: "pae", 7: "mce", 8: "cx8", 9: "apic", 11: "sep",
		12: "mtrr", 13: "pge", 14: "mca", 15: "cmov", 16: "pat", 17: "pse36", 19: "clflush", 23: "mmx", 24: "fxsr", 25: "sse", 26: "sse2"}},
	{6, 0, isa.RAX, [32]string{2: "arat"}},
	{7, 0, isa.RBX, [32]string{0: "fsgsbase", 3: "bmi1", 5: "avx2", 7: "smep", 8: "bmi2", 9: "erms", 10: "invpcid", 16: "avx512f",
		17: "avx512dq", 18: "rdseed", 19: "adx", 20: "smap", 21: "avx512ifma", 23: "clflushopt", 24: "clwb", 28: "avx512cd", 29: "sha_ni",
		30: "avx512bw", 31: "avx512vl"}},
	{7, 0, isa.RCX, [32]string{1: "avx512vbmi", 2: "umip", 3: "pku", 6: "avx512_vbmi2", 8: "gfni", 9: "vaes", 10: "vpclmulqdq",
		11: "avx512_vnni", 12: "avx512_bitalg", 14: "avx512_vpopcntdq", 16: "la57", 22: "rdpid"}},
	{7, 0, isa.RDX, [32]string{4: "fsrm"}},
	{0xd, 1, isa.RAX, [32]string{0: "xsaveopt", 1: "xsavec", 2: "xgetbv1", 3: "xsaves"}},
	{0x8000_0001, 0, isa.RCX, [32]string{0: "lahf_lm", 2: "svm", 4: "cr8_legacy", 5: "abm", 6: "sse4a", 7: "misalignsse",
		8: "3dnowprefetch", 9: "osvw", 22: "topoext", 23: "perfctr_core"}},
	{0x8000_0001, 0, isa.RDX, [32]string{0: "fpu", 1: "vme", 2: "de", 3: "pse", 4: "tsc", 5: "msr", 6: "pae", 7: "mce", 8: "cx8", 9: "apic",
		11: "syscall", 12: "mtrr", 13: "pge", 14: "mca", 15: "cmov", 16: "pat", 17: "pse36", 20: "nx", 22: "mmxext", 23: "mmx", 24: "fxsr",
		25: "fxsr_opt", 26: "pdpe1gb", 27: "rdtscp", 29: "lm"}},
	{0x8000_0007, 0, isa.RDX, [32]string{8: "(invtsc)"}},
	{0x8000_0008, 0, isa.RBX, [32]string{0: "clzero", 2: "xsaveerptr", 9: "wbnoinvd", 12: "ibpb", 14: "ibrs", 15: "stibp",
		17: "stibp_always_on", 24: "amd_ssbd", 26: "(amd_ssb_no)", 28: "amd_psfd", 29: "(btc_no)"}},
	{0x8000_0021, 0, isa.RAX, [32]string{0: "no_nested_data_bp", 2: "lfence_serializing", 6: "null_sel_clr_base", 8: "auto_ibrs",
		29: "(srso_no)", 30: "(srso_user_kernel_no)"}},
	{0x8000_0021, 0, isa.RCX, [32]string{1: "(tsa_sq_no)", 2: "(tsa_l1_no)", 7: "(tsa_fill_no)"}},
}

// differences has each bit in which our processor differs from genoa, with the reason.
var differences = []struct{ names, reason string }{
	{"avx512f avx512dq avx512ifma avx512cd avx512bw avx512vl avx512vbmi avx512_vbmi2 avx512_vnni avx512_bitalg avx512_vpopcntdq gfni vaes vpclmulqdq",
		"They tie a VM to hosts that have them, so they come with --avx512. Its BF16 is in leaf 7, subleaf 1, which we do not have."},
	{"x2apic tsc_deadline_timer hypervisor invtsc", "Hypervisors add them to any model."},
	{"amd_ssb_no btc_no srso_no srso_user_kernel_no tsa_sq_no tsa_l1_no tsa_fill_no", "The emulated processor does not speculate."},
	{"ibpb ibrs stibp stibp_always_on amd_ssbd amd_psfd", "Guests would spend steps on controls of speculation that have no effect."},
	{"monitor svm perfctr_core", "Hypervisors hide them by default or on request, so systems do without them."},
	{"xsavec xgetbv1 xsaves", "They reveal which state the processor counts as in use, and hosts differ in that."},
	{"pku la57", "They would add a check to each access or a level to each page walk, and systems treat them as optional."},
	{"sse4a misalignsse", "Intel hosts can't execute them, and programs that run on both vendors test the bits."},
	{"topoext", "Leaves 0Bh, 80000005h and 80000006h already describe the cores and the caches."},
	{"vme cr8_legacy fxsr_opt no_nested_data_bp", "They only shorten a path of the kernel, which keeps the other path for processors without them."},
}

// The processor has the features of a real one, apart from differences that have a reason.
func TestProcessorCouldExist(t *testing.T) {
	var listed, found []string
	for _, d := range differences {
		listed = append(listed, strings.Fields(d.names)...)
	}
	g := newGuest(t)
	for _, word := range genoa {
		g.r[isa.RAX], g.r[isa.RCX] = word.leaf, word.sub
		g.one(0x0f, 0xa2)
		for bit, name := range word.names {
			ours := g.r[word.register]>>bit&1 != 0
			theirs := name != "" && name[0] != '('
			name = strings.Trim(name, "()")
			if ours == theirs {
				continue
			}
			found = append(found, name)
			if !slices.Contains(listed, name) {
				t.Errorf("bit %d (%s) of leaf %#x differs without a reason", bit, name, word.leaf)
			}
		}
	}
	for _, name := range listed {
		if !slices.Contains(found, name) {
			t.Errorf("%s is listed, but does not differ", name)
		}
	}
}

// The MSRs that systems infer from the processor's family exist since version 17.
func TestFamilyMSRs(t *testing.T) {
	g := newGuest(t)
	for _, older := range []bool{false, true} {
		g.Quirks.FewerInstructions = older
		for _, msr := range []uint32{0xc001_0064, 0xc001_0114, 0xc001_0140, 0xc001_020b, 0xc001_102e} {
			if _, exists := g.readMSR(msr); exists == older || g.writeMSR(msr, 0) == older {
				t.Errorf("%#x, in an older machine: %v; it exists: %v", msr, older, exists)
			}
		}
	}
}

// CLZERO clears the one cache line that RAX points into.
func TestZeroLine(t *testing.T) {
	g := newGuest(t)
	ones := bytes.Repeat([]byte{0xff}, cacheLine)
	got := slices.Concat(ones, ones, ones)
	g.place(hosttest.MemoryAt, got)
	g.r[isa.RAX] = hosttest.MemoryAt + cacheLine + 17
	g.one(clzero...)
	if !g.readBytes(hosttest.MemoryAt, got) || !bytes.Equal(got, slices.Concat(ones, make([]byte, cacheLine), ones)) {
		t.Errorf("the three lines are %x", got)
	}
}
