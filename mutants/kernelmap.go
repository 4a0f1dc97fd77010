// SPDX-License-Identifier: Apache-2.0

package main

// ofKernelMap are bugs in the mapping of a guest's kernel with the host's MMU, and in its pinned traces.
var ofKernelMap = []mutant{
	{"PC: mapped kernel: a page outlives its page table entry", "machine/tlb/watch.go",
		"\t\tw.Kernel.Drop(vpage)\n", "\t\t_ = vpage\n", "./machine/x86/cpu", "TestMappedKernel", ""},
	{"PC: mapped kernel: a tracked page stays writable", "machine/tlb/watch.go",
		"\t\tw.Kernel.DropStores(p)\n", "", "./machine/x86/cpu", "TestMappedKernel", ""},
	{"PC: mapped kernel: pages outlive a change of an upper table", "machine/tlb/watch.go",
		"\tif upper {\n\t\tw.clearKernel()\n\t}\n", "", "./machine/x86/cpu", "TestMappedKernel", ""},
	{"PC: mapped kernel: pages serve an address space with another upper half", "machine/tlb/kernel.go",
		"bytes.Equal(w.upper(from, Regular), w.upper(to, Regular))", "bytes.Equal(w.upper(from, Regular), w.upper(to&0+from, Regular))", "./machine/x86/cpu", "TestMappedKernel", ""},
	{"PC: mapped kernel: a store does not set the dirty bit", "machine/x86/cpu/engine_kernel.go",
		"has&(pteWrite|pteDirty) == pteWrite|pteDirty", "has&pteWrite != 0", "./machine/x86/cpu", "TestMappedKernel", ""},
	{"PC: mapped kernel: a fault loses the flags", "machine/x86/jit/mapped.go",
		"\tt.FlagsFromAX()\n", "", "./machine/x86/cpu", "TestMappedKernel", ""},
	{"PC: mapped kernel: a register keeps its zone when it gets a new value", "machine/x86/jit/trace.go",
		"\t\tt.updateZones()\n", "", "./machine/x86/cpu", "TestMappedKernel", ""},
	{"PC: pinned kernel: a trace outlives a store to its code", "machine/x86/cpu/engine.go",
		"\te.unpin(cp)\n", "", "./machine/x86/cpu", "TestPinnedTrace", ""},
	{"PC: pinned kernel: a trace outlives a page table entry", "machine/x86/cpu/engine_settled.go",
		"\t\tm.pins.mayBeStale = true\n", "", "./machine/x86/cpu", "TestPinnedTrace", ""},
	{"PC: pinned kernel: a trace runs in an address space with other code", "machine/x86/cpu/engine_settled.go",
		"\tm.pins.mayBeStale = len(m.pins.pages) > 0\n", "", "./machine/x86/cpu", "TestPinnedTrace", ""},
	{"PC: pinned kernel: an indirect jump always follows the path", "machine/x86/jit/path.go",
		"\t}\n\tt.stubIf(amd64.NE, (*translator).leavePath)\n", "\t}\n", "./machine/x86/cpu", "TestPinnedKernelLockstep", ""},
	{"PC: pinned kernel: a return always follows the path", "machine/x86/jit/path.go",
		"\tt.stubIf(amd64.NE, (*translator).leavePath)\n\tt.dropReturn(in)", "\tt.dropReturn(in)", "./machine/x86/cpu", "TestPinnedKernelLockstep", ""},
	{"PC: pinned kernel: two pages of code share their RIP-relative data", "machine/x86/jit/path.go",
		"\t\tt.forgetGlobals()\n", "", "./machine/x86/cpu", "TestPinned", ""},
	{"PC: pinned kernel: a saved zone outlives its register's value", "machine/x86/jit/mapped.go",
		"\t\t\tt.savedZones &^= 1 << base\n", "", "./machine/x86/cpu", "TestMappedKernelStaysInside", ""},
	{"PC: pinned kernel: an exit loses pushes and pops", "machine/x86/jit/stubs.go",
		"\t\tt.applyStackDelta()\n", "", "./machine/x86/cpu", "TestPinnedKernelLockstep", ""},
}
