// SPDX-License-Identifier: Apache-2.0

// Package direct translates 64-bit user programs that have been busy for a while. Its code has no software
// TLB: the host's MMU translates the guest's addresses. It is the third tier of docs/internals/engines.md.
//
// A program's address space is divided into zones of 4 GiB. Each zone that the program uses is a range of
// host addresses, in which the program's pages are mapped as its page tables say (space.go, shadow.go). An
// access only has to add the offset of its zone:
//
//	mov rax, [rbx+8]   →   shrx rcx, rbx, 32;  mov rcx, [zones+8*rcx];  mov rax, [rcx+rbx+8]
//	mov rax, [rsp+8]   →   mov rax, gs:[r8+8]
//
// Whatever address the guest computes, it reaches its own pages or faults (memory.go). An instruction that
// faults is executed by the interpreter. A page is mapped only while an access would change nothing but its
// bytes, so no accessed or dirty bit and no tracked page is missed. A guest therefore cannot tell this
// translator from the interpreter, or from package jit, which runs kernels and all programs that would fault
// too often.
//
// The unit of translation is a run: guest code in the order in which it lies in its page, including
// conditional jumps and calls (run.go, branch.go). The added code preserves the flags, so the host's flags
// are the guest's throughout (flags.go). Where the host's registers differ from the guest's state in other
// ways, the difference is known at translation time. It is corrected where two paths meet, and where Go takes
// over (state.go, link.go).
//
// # Why are a program's pages mapped in zones, and not at their own addresses?
//
// Their own addresses would need a separate process, which makes system calls slow, and the program could reach the
// translator's memory there. A table of zones costs two instructions and leads only to the program's own pages. One
// offset for all zones of a position-independent program would gain little, and need a second kind of translation for
// other programs.
//
// # Why does the interpreter re-execute an instruction that faulted on the host?
//
// Accessed and dirty bits, and the order in which pages are first written, are part of the machine's state. Hosts need
// not agree on which address of an instruction they report first. So a host fault only says what to map afterwards.
package direct

import "tandem/internal/machine/jit/amd64"

// The host registers that never hold a guest register. RSP is the stack of the host's calls: see branch.go.
const (
	t0    = amd64.RCX // a temp; JRCXZ tests it without changing the flags
	t1    = amd64.R10
	frame = amd64.R11 // points into the frameMemory; its low bits equal zoneShift, so it is also a count for SHRX
	steps = amd64.R15 // the steps left, plus stepsBias
)

// Margin is how many steps code may execute between two checks of the step budget. Direct code is not entered
// with fewer steps left.
const Margin = 120

// stepsBias makes the upper half of the register steps 0 when fewer than Margin steps are left.
const stepsBias = 1<<zoneShift - Margin

const (
	pageShift = 12
	pageSize  = 1 << pageShift
)

func at(off int32) amd64.Mem { return amd64.At(frame, off) }
