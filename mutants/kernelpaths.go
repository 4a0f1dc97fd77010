// SPDX-License-Identifier: Apache-2.0

package main

// ofKernelPaths are bugs in the fast paths for a guest's kernel, and in those for new processes.
var ofKernelPaths = []mutant{
	{"PC: kernel: an EOI lets no waiting interrupt in", "machine/x86/cpu/engine_apic.go",
		"a.PendingAfterEOI = 1", "a.PendingAfterEOI = 0", "./machine/x86/cpu", "TestTranslatedAPICWrites", ""},
	{"PC: kernel: the EOI of a level-triggered interrupt is deferred", "machine/x86/apic/deferred.go",
		" && !l.levelMode.has(v)", "", "./machine/x86/cpu", "TestTranslatedAPICWrites", ""},
	{"PC: kernel: a deadline within the run is deferred", "machine/x86/cpu/engine_apic.go",
		"Clock.At(c.end)", "Clock.At(c.Step())", "./machine/x86/cpu", "TestTranslatedAPICWrites", ""},
	{"PC: kernel: IRET loads any stack segment", "machine/x86/jit/switch.go",
		"\tt.exitUnlessSegment(ss, kernelData, 0)\n", "", "./machine/x86/cpu", "TestTranslatedKernelIRET", ""},
	{"PC: kernel: XSAVE runs on into the next page of RAM", "machine/x86/jit/xsave.go",
		"t.RM(amd64.CMP, amd64.S64, t0, at(scratchAt))", "t.RR(amd64.CMP, amd64.S64, t0, t0)", "./machine/x86/cpu", "TestTranslatedXSAVE", ""},
	{"PC: kernel: XRSTOR accepts the compacted format", "machine/x86/jit/xsave.go",
		"\tt.RM(amd64.OR, amd64.S64, t2, inArea(areaHeader+8))\n", "", "./machine/x86/cpu", "TestTranslatedXRSTOR", ""},
	{"PC: kernel: a page becomes accessed before the guest fetches from it", "machine/x86/cpu/engine_jit.go",
		"return pte&pteAccessed == 0 }", "return false }", "./machine/x86/cpu", "TestCallToNewPage", ""},
	{"PC: kernel: descriptor tables are read without SMAP", "machine/x86/cpu/systemread.go",
		"\t\tr |= smap\n", "\t\tr &^= smap\n", "./machine/x86/cpu", "TestSystemReads", ""},
	{"PC: kernel: a table that maps two ranges is given up for one", "machine/tlb/watch.go",
		"\t\tw.Flush()\n\t\treturn false\n\tcase t.stores <", "\tcase t.stores <", "./machine/tlb", "TestAliasedTable", ""},
	{"PC: kernel: a running program counts as torn down", "machine/tlb/set.go",
		"\ts.present.lostCode = 0\n", "", "./machine/tlb", "TestTeardown", ""},
	{"PC: kernel: short programs go on getting the host's MMU", "machine/x86/cpu/engine_direct.go",
		"\ta.gained += steps\n", "", "./machine/x86/cpu", "TestEndedProgram", ""},
}
