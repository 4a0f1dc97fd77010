// SPDX-License-Identifier: Apache-2.0

package main

import "slices"

// ofPCs are bugs of x86-64 guests: of their processors, boards, images and places.
var ofPCs = append([]mutant{
	// The interpreter and the manual.
	{"PC: a step that faults half way through REP starts it again", "internal/machine/x86/cpu/strings.go",
		"		c.putSized(isa.RCX, in.Addr, count)\n", "		if count == 0 {\n			c.putSized(isa.RCX, in.Addr, count)\n		}\n", "./internal/machine/x86/cpu", "TestRepeatFaults|TestRepeatIsCut", ""},
	{"PC: the rest of a long REP is forgotten", "internal/machine/x86/cpu/strings.go",
		"	return again\n", "	return goOn\n", "./internal/machine/x86/cpu", "TestRepeatIsCut", ""},
	{"PC: a store across two pages writes to the first before it looks at the second", "internal/machine/x86/cpu/paging.go",
		"\t\tif !c.writable(va, size, acc) {\n\t\t\treturn false\n\t\t}\n", "", "./internal/machine/x86/cpu", "TestFaults|TestLockstep", ""},
	{"PC: a kernel reads a program's pages in spite of SMAP", "internal/machine/x86/cpu/paging.go",
		"\treturn !user || w.rights&smap == 0\n", "\treturn !user || w.rights&smap == 0 || !w.acc.writes()\n", "./internal/machine/x86/cpu", "TestRights", ""},
	{"PC: a kernel writes to pages that may only be read", "internal/machine/x86/cpu/paging.go",
		"!write && w.rights&writeProtect != 0 {", "!write && w.rights&writeProtect == 0 {", "./internal/machine/x86/cpu", "TestRights", ""},
	{"PC: an undefined flag is the host's", "internal/machine/x86/jit/flags.go",
		"\tif u := t.flags.undefined; u != 0 {", "\tif u := t.flags.undefined &^ isa.AF; u != 0 {", "./internal/machine/x86/cpu", "TestFlagsInEveryContext", ""},
	{"PC: an interrupt comes between STI and the next instruction", "internal/machine/x86/cpu/cpu.go",
		"	case c.shadow:\n		return false\n", "", "./internal/machine/x86/cpu", "TestShadow", ""},

	// Kernels that the board unpacks.
	{"PC: a part of a kernel goes beyond its memory", "internal/machine/x86/pc/vmlinux.go",
		" || s.memory > k.need-up", "", "./internal/machine/x86/pc", "TestNotUnpacked", ""},
	{"PC: a kernel's places that a distance is taken from get it added", "internal/machine/x86/pc/vmlinux.go",
		"{down, -by, 4}", "{down, by, 4}", "./internal/machine/x86/pc", "TestUnpacked", ""},

	// The translator, which is judged by the interpreter.
	{"PC: translated code counts steps that it does not take", "internal/machine/x86/jit/trace.go",
		"steps, int32(t.iteration))", "steps, int32(t.iteration|1))", "./internal/machine/x86/cpu", "TestLockstep$", ""},
	{"PC: a jump out of a trace keeps the steps that it did not take", "internal/machine/x86/jit/trace.go",
		"\tt.refundSteps()\n\tt.link(t.page, off, Exit{", "\tt.link(t.page, off, Exit{", "./internal/machine/x86/cpu", "TestLockstep$", ""},
	{"PC: an access that begins in the page before its register's is not looked for there", "internal/machine/x86/jit/memory.go",
		"\tcase !a.aligned && lo >= 0 && lo <= nearby:\n", "\tcase !a.aligned && lo <= nearby:\n", "./internal/machine/x86/cpu", "TestBesideRegister", ""},
	{"PC: a carry is lost when the TLB lacks a page", "internal/machine/x86/jit/carrychain.go",
		"\tt.restoreFlags()\n\tt.returnToTrace(x)\n\tt.Bind(asked)\n", "\tt.returnToTrace(x)\n\tt.Bind(asked)\n", "./internal/machine/x86/cpu", "TestCarries|TestRounds", ""},
	{"PC: a loop goes on behind the page that it has looked for", "internal/machine/x86/jit/loop.go",
		"steps, at(limitAt))", "steps, at(splitAt))", "./internal/machine/x86/cpu", "TestRounds", ""},
	{"PC: translated code keeps the x87 unit", "internal/machine/x86/cpu/engine_shared.go",
		"\t\tc.x87.Get(&c.handover.shared.X87)\n", "", "./internal/machine/x86/cpu", "TestLockstep$", ""},
	{"PC: POP to memory beside the stack pointer stores where that was before", "internal/machine/x86/jit/stack.go",
		"\t\t\tplace.Disp += word\n", "", "./internal/machine/x86/cpu", "TestPopToMemory", ""},
	{"PC: a program for 32 bits reaches beyond 4 GiB", "internal/machine/x86/cpu/engine_jit.go",
		" || c.mode != isa.Bits64 && va>>32 != 0", "", "./internal/machine/x86/cpu", "TestCompat", ""},
	{"PC: the last page of a program for 32 bits is found from the first", "internal/machine/x86/cpu/paging.go",
		"vpage == 0 || vpage == lastPage", "vpage == 0", "./internal/machine/x86/cpu", "TestCompat", ""},
	{"PC: a result stays although its exception is taken", "internal/machine/x86/jit/exceptions.go",
		"\t\tt.moveDestination(amd64.MOVUPS, in)\n", "", "./internal/machine/x86/cpu", "TestUnmaskedExceptions", ""},
	{"PC: an exception for an exact tiny result is overlooked", "internal/machine/x86/jit/exceptions.go",
		" | unmasked&underflow", "", "./internal/machine/x86/cpu", "TestUnmaskedExceptions|TestUnmaskedSSE", ""},
	{"PC: any x87 unit of a host will do", "internal/machine/x86/emit/x87.go",
		"got != u || x.mem != want", "x.mem != want", "./internal/machine/x86/emit", "TestX87Probe", ""},
	{"PC: the code of a guest that has settled is thrown away again and again", "internal/machine/x86/cpu/engine_flush.go",
		"\t\tr.threshold = insts + (insts - r.atLastFlush) + minFlushInsts\n", "\t\tr.threshold = insts\n", "./internal/machine/x86/cpu", "TestFlushPolicy", ""},

	// AVX-512.
	{"PC: what a mask leaves out of memory is accessed", "internal/machine/x86/cpu/wide.go",
		"		m.chosen |= mask & (1<<n - 1)\n", "		m.chosen |= 1<<n - 1\n", "./internal/machine/x86/cpu", "TestMaskedElements", ""},
	{"PC: an instruction with VEX leaves the upper half of ZMM alone", "internal/machine/x86/cpu/wide.go",
		"				if i := bits.TrailingZeros16(w); i < c.vectors() {", "				if i := bits.TrailingZeros16(w); i < 0 {", "./internal/machine/x86/cpu", "TestWideLockstep", ""},
	{"PC: a vector that is stored across two pages is lost", "internal/machine/x86/jit/split.go",
		"\t\t\tt.Store(amd64.S64, amd64.At(t2, to+i), t1)\n", "\t\t\tt.Store(amd64.S64, at(from+i), t1)\n", "./internal/machine/x86/cpu", "TestAcrossPages", ""},
	{"PC: a short displacement counts bytes", "internal/machine/x86/isa/wide.go",
		"			in.Disp *= e.Unit(in)\n", "			_ = e.Unit(in)\n", "./internal/machine/x86/isa", "TestWide", ""},

	// No cache can be seen.
	{"PC: translated code changes a valid entry of a page table, and nobody hears of it", "internal/machine/x86/jit/memory.go",
		"\tt.TestMI(amd64.S8, amd64.Mem{Base: t0, Index: t1, Scale: 1}, 1)\n\tt.Jcc(amd64.NE, missed)\n", "", "./internal/machine/x86/cpu", "TestTableStores", ""},
	{"PC: a table of PAE's first level is not watched", "internal/machine/x86/cpu/paging.go",
		"\tw.path.Add(mem.PFN(off>>mem.PageShift), uint8(level))\n", "\tif level != 2 || w.n > 0 {\n\t\tw.path.Add(mem.PFN(off>>mem.PageShift), uint8(level))\n\t}\n", "./internal/machine/x86/cpu", "TestNoStaleLegacy", ""},
	{"PC: the odd entries of 32-bit tables are not watched", "internal/machine/tlb/format.go",
		"		return 4\n", "		return 8\n", "./internal/machine/x86/cpu", "TestNoStaleLegacy", ""},
	{"PC: code that was written over is executed", "internal/machine/x86/cpu/code.go",
		"\t\tcp.live = false\n", "\t\tcp.live = true\n", "./internal/machine/x86/cpu", "TestSelfModifying|TestLockstep$", ""},

	{"PC: a return goes on in code that was written over", "internal/machine/x86/cpu/code.go",
		"\ts.engine.forgetReturns()\n", "", "./internal/machine/x86/cpu", "TestReturns", ""},

	// The board.
	{"PC: the end of an interrupt lets no lower one through", "internal/machine/x86/apic/local.go",
		"	l.inService.remove(v)\n", "	l.inService.remove(v &^ 1)\n", "./internal/machine/x86/apic", "TestPriority", ""},
	{"PC: a deadline comes one tick late", "internal/machine/x86/apic/local.go",
		"(l.due-1)/TSCPerTick + 1)", "l.due/TSCPerTick + 1)", "./internal/machine/x86/apic", "TestTimer", ""},
	{"PC: a wire that is still high after the end of its interrupt is forgotten", "internal/machine/x86/apic/ioapic.go",
		"			a.pins[i] &^= pinRemoteIRR\n			a.resend(i)\n", "			a.pins[i] &^= pinRemoteIRR\n", "./internal/machine/x86/apic", "TestIO", ""},
	{"PC: an interrupt that came while a device's were masked is lost", "internal/machine/x86/pci/function.go",
		"		f.msix.retry()\n", "", "./internal/machine/x86/pci", "TestInterrupts", ""},
	{"PC: a device may lie where another part of the board is", "internal/machine/x86/pci/pci.go",
		"<= b.size-r.size", "<= b.size", "./internal/machine/x86/pci", "TestBARs", ""},
	{"PC: a device answers though its memory is switched off", "internal/machine/x86/pci/pci.go",
		"!bar.Ports && command&commandMemory != 0", "!bar.Ports", "./internal/machine/x86/pci", "TestBARs", ""},
	{"PC: an ACPI table does not add up", "internal/machine/x86/acpi/acpi.go",
		"	t.bytes[at+9] = Checksum(t.bytes[at:])\n", "	t.bytes[at+9] = Checksum(t.bytes[at+1:])\n", "./internal/machine/x86/acpi", "TestTables", ""},

	// Programs with the host's MMU.
	{"PC: MMU: a stack pointer keeps its zone wherever it goes", "internal/machine/x86/direct/instructions.go",
		"\t\t\tt.checkStack(in.next())", "\t\t\tt.onStack |= 1 << isa.RSP", "./internal/machine/x86/cpu", "TestDirectStaysInside", ""},
	{"PC: MMU: a stack pointer walks for any number of steps", "internal/machine/x86/direct/execute.go",
		"min(p.Left, maxSteps)", "p.Left", "./internal/machine/x86/cpu", "TestDirectWalks", ""},
	{"PC: MMU: a page stays writable that somebody watches", "internal/machine/tlb/tlb.go",
		"\t\tc.Mirror.Suspect(vpage)\n", "", "./internal/machine/x86/cpu", "TestDirectLargePage", ""},
	{"PC: MMU: a page is mapped for stores before it is dirty", "internal/machine/x86/cpu/engine_pages.go",
		"pteStores = pteWrite | pteDirty", "pteStores = pteWrite", "./internal/machine/x86/cpu", "TestDirectLockstep", ""},
	{"PC: MMU: a return goes to a page that has gone", "internal/machine/x86/direct/page.go",
		"unbound, 0\n\t\ts.forgetCalls()\n", "unbound, 0\n", "./internal/machine/x86/cpu", "TestDirectLockstep", ""},
	{"PC: MMU: a jump finds its page where that lies for others", "internal/machine/x86/direct/page.go",
		"\t\ts.Unbind(from)\n\t}\n\ts.binding", "\t\t_ = from\n\t}\n\ts.binding", "./internal/machine/x86/cpu", "TestDirectLockstep", ""},
	{"PC: MMU: two results share a temp", "internal/machine/x86/direct/temps.go",
		"t.busy[1-t.last] = false", "t.release()", "./internal/machine/x86/cpu", "TestDirectLockstep", ""},
	{"PC: MMU: a program goes on though the host has refused", "internal/machine/x86/direct/execute.go",
		" && !s.refused\n", "\n", "./internal/machine/x86/cpu", "TestDirectRefused", ""},

	// Where hosts differ.
	{"PC: a dot product has factors that its mask leaves out", "internal/machine/x86/emit/synthesize.go",
		"\tc.do(blend, b, zero, notFactors)\n", "", "./internal/machine/x86/cpu", "TestComposed", ""},
	{"PC: what is composed loses the registers of its temps", "internal/machine/x86/emit/synthesize.go",
		"c.restoreTemps(n)", "c.restoreTemps(r.temps)", "./internal/machine/x86/cpu", "TestComposed", ""},
	{"PC: a trace composes without its operand in memory", "internal/machine/x86/jit/instructions.go",
		"func() amd64.Mem { return t.mem }", "func() amd64.Mem { return at(vectorTempsAt) }", "./internal/machine/x86/cpu", "TestComposed", ""},
	{"PC: slow steps go on to a stretched slice's end", "internal/machine/x86/cpu/engine.go",
		" && !e.endsEarly(c) {\n\t\tif c.sys.probe", " {\n\t\tif c.sys.probe", "./internal/machine/x86/cpu", "TestNearSlow", ""},

	// Images, and hosts that can't run them.
	{"PC: an image gets an i386 kernel", "internal/image/arch.go",
		"&entry64 == 0:", "&entry64 > entry64:", "./internal/image/debian", "TestArchitectureRefusals", ""},
	{"PC: a VM is placed on a host that does not translate its code", "internal/cluster/observe/observe.go",
		"append(out.Needs, cluster.Feature{Kind: cluster.Translates, Name: arch})", "nil", "./internal/cluster/node/planner", "TestGuestsOfAHost", ""},
}, slices.Concat(ofKernelPaths, ofKernelMap, ofDirect, ofCliffs, ofCosts)...)
