// SPDX-License-Identifier: Apache-2.0

package main

// ofCliffs are bugs in the rules that keep unusual x86-64 code translated.
var ofCliffs = []mutant{
	// Checked pages.
	{"PC: checked: a trace misses a store to its own code", "machine/x86/jit/checked.go",
		"return last.Op != isa.LEA", "return false", "./machine/x86/cpu", "TestCheckedCodeChanges", ""},
	{"PC: checked: a trace misses a push to its own code", "machine/x86/jit/checked.go",
		"!neverExits[last.Op] && !last.Op.Is(isa.SIMD|isa.Jcc)", "false", "./machine/x86/cpu", "TestCheckedCodeChanges", ""},
	{"PC: checked: a run misses a push to its own code", "machine/x86/direct/checked.go",
		" || last.Op == isa.PUSH", "", "./machine/x86/cpu", "TestCheckedCodeChanges", ""},
	{"PC: checked: a jump to a label skips the comparison", "machine/x86/direct/checked.go",
		" || t.insts[i].labelled", "", "./machine/x86/cpu", "TestCheckedCodeChanges", ""},
	{"PC: checked: the last bytes of a stretch are not compared", "machine/x86/emit/checked.go",
		"next < hi;", "next+n <= hi;", "./machine/x86/cpu", "TestCheckedCodeChanges", ""},
	{"PC: checked: a trace straddles a checked page", "machine/x86/cpu/engine_jit.go",
		" || cp.checked|second.checked != 0", "", "./machine/x86/cpu", "TestCheckedCodeChanges", ""},
	{"PC: checked: the interpreter caches a checked page", "machine/x86/cpu/exec.go",
		"page.checked != 0 {", "false {", "./machine/x86/cpu", "TestChecked", ""},
	{"PC: checked: a page stays checked for ever", "machine/x86/cpu/engine.go",
		"e.expireChecked(step)", "e.checked.now = step", "./machine/x86/cpu", "TestCheckedPageSettles", ""},
}
