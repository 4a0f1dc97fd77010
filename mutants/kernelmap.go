// SPDX-License-Identifier: Apache-2.0

package main

// ofKernelMap are bugs in the mapping of a guest's kernel with the host's MMU.
var ofKernelMap = []mutant{
	{"PC: mapped kernel: a page outlives its page table entry", "machine/tlb/watch.go",
		"\t\tw.Kernel.Drop(vpage)\n", "\t\t_ = vpage\n", "./machine/x86/cpu", "TestMappedKernel", ""},
	{"PC: mapped kernel: a tracked page stays writable", "machine/tlb/watch.go",
		"\t\t\t\tw.Kernel.DropStores(vpage)\n", "\t\t\t\t_ = vpage\n", "./machine/x86/cpu", "TestMappedKernel", ""},
	{"PC: mapped kernel: pages outlive a change of an upper table", "machine/tlb/watch.go",
		"\tif upper {\n\t\tw.clearKernel()\n\t}\n", "", "./machine/x86/cpu", "TestMappedKernel", ""},
	{"PC: mapped kernel: pages serve an address space with another upper half", "machine/tlb/kernel.go",
		"bytes.Equal(w.upper(from, Regular), w.upper(to, Regular))", "bytes.Equal(w.upper(from), w.upper(from))", "./machine/x86/cpu", "TestMappedKernel", ""},
	{"PC: mapped kernel: a store does not set the dirty bit", "machine/x86/cpu/engine_kernel.go",
		" && w.value[w.n-1]&pteDirty != 0", "", "./machine/x86/cpu", "TestMappedKernel", ""},
	{"PC: mapped kernel: a fault loses the flags", "machine/x86/jit/mapped.go",
		"\tt.FlagsFromAX()\n", "", "./machine/x86/cpu", "TestMappedKernel", ""},
	{"PC: mapped kernel: a register keeps its zone when it gets a new value", "machine/x86/jit/trace.go",
		"\t\tt.updateZone()\n", "", "./machine/x86/cpu", "TestMappedKernel", ""},
}
