// SPDX-License-Identifier: Apache-2.0

package main

// ofKernelMap are bugs in the mapping of a guest's kernel with the host's MMU, and in its pinned traces.
var ofKernelMap = []mutant{
	{"PC: mapped kernel: a page outlives its page table entry", "internal/machine/tlb/watch.go",
		"\t\tw.Kernel.Drop(vpage)\n", "\t\t_ = vpage\n", "./internal/machine/x86/cpu", "TestMappedKernel", ""},
	{"PC: mapped kernel: a tracked page stays writable", "internal/machine/tlb/watch.go",
		"\t\tw.Kernel.DropStores(p)\n", "", "./internal/machine/x86/cpu", "TestMappedKernel", ""},
	{"PC: mapped kernel: pages outlive a change of an upper table", "internal/machine/tlb/watch.go",
		"if upper && (!t.top || ", "if upper && (", "./internal/machine/x86/cpu", "TestMappedKernel", ""},
	{"PC: mapped kernel: pages serve an address space with another upper half", "internal/machine/tlb/kernel.go",
		"bytes.Equal(w.upper(from, Regular), w.upper(to, Regular))", "bytes.Equal(w.upper(from, Regular), w.upper(to&0+from, Regular))", "./internal/machine/x86/cpu", "TestMappedKernel", ""},
	{"PC: mapped kernel: a store does not set the dirty bit", "internal/machine/x86/cpu/engine_kernel.go",
		"has&(pteWrite|pteDirty) == pteWrite|pteDirty", "has&pteWrite != 0", "./internal/machine/x86/cpu", "TestMappedKernel", ""},
	{"PC: mapped kernel: a fault loses the flags", "internal/machine/x86/jit/mapped.go",
		"\tt.FlagsFromAX()\n", "", "./internal/machine/x86/cpu", "TestMappedKernel", ""},
	{"PC: mapped kernel: a register keeps its zone when it gets a new value", "internal/machine/x86/jit/trace.go",
		"\t\tt.updateZones()\n", "", "./internal/machine/x86/cpu", "TestMappedKernel", ""},
	{"PC: pinned kernel: a trace outlives a store to its code", "internal/machine/x86/cpu/engine.go",
		"\te.unpin(cp)\n", "", "./internal/machine/x86/cpu", "TestPinnedTrace", ""},
	{"PC: pinned kernel: a trace outlives a page table entry", "internal/machine/x86/cpu/engine_settled.go",
		"\t\tm.pins.mayBeStale = true\n", "", "./internal/machine/x86/cpu", "TestPinnedTrace", ""},
	{"PC: pinned kernel: a trace runs in an address space with other code", "internal/machine/x86/cpu/engine_settled.go",
		"\tm.pins.mayBeStale = len(m.pins.pages) > 0\n", "", "./internal/machine/x86/cpu", "TestPinnedTrace", ""},
	{"PC: pinned kernel: an indirect jump always follows the path", "internal/machine/x86/jit/path.go",
		"\t}\n\tt.stubIf(amd64.NE, (*translator).leavePath)\n", "\t}\n", "./internal/machine/x86/cpu", "TestPinnedKernelLockstep", ""},
	{"PC: pinned kernel: a return always follows the path", "internal/machine/x86/jit/path.go",
		"\tt.stubIf(amd64.NE, (*translator).leavePath)\n\tt.dropReturn(in)", "\tt.dropReturn(in)", "./internal/machine/x86/cpu", "TestPinnedKernelLockstep", ""},
	{"PC: pinned kernel: two pages of code share their RIP-relative data", "internal/machine/x86/jit/path.go",
		"\t\tt.forgetGlobals()\n", "", "./internal/machine/x86/cpu", "TestPinned", ""},
	{"PC: pinned kernel: a saved zone outlives its register's value", "internal/machine/x86/jit/mapped.go",
		"\t\t\tt.savedZones &^= 1 << base\n", "", "./internal/machine/x86/cpu", "TestMappedKernelStaysInside", ""},
	{"PC: pinned kernel: an exit loses pushes and pops", "internal/machine/x86/jit/stubs.go",
		"\t\tt.applyStackDelta()\n", "", "./internal/machine/x86/cpu", "TestPinnedKernelLockstep", ""},
}
