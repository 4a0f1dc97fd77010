// SPDX-License-Identifier: Apache-2.0

// Package direct translates 64-bit programs that have been at work for a while. Their code looks for no pages: the host's MMU does.
//
// A program's addresses are cut into zones of 4 GiB. Each zone that it uses is a range of the host's addresses, in which the program's
// pages are mapped as its page tables have them (space.go, mirror.go). An access adds the distance of its zone, and that is all:
//
//	mov rax, [rbx+8]   →   shrx rcx, rbx, 32;  mov rcx, [zones+8*rcx];  mov rax, [rcx+rbx+8]
//	mov rax, [rsp+8]   →   mov rax, gs:[r8+8]
//
// Whatever the guest computes, it reaches its own pages or faults (memory.go). What faults is executed by the interpreter, and a page
// is mapped only while an access would change nothing but its bytes. So no guest can tell this translator from the interpreter, or from
// package jit, which has kernels and all programs that would fault too often.
//
// Code is copied in runs, as it lies in the guest's page, with its conditional jumps and its calls (run.go, branch.go). Nothing that is added
// touches flags, so the host's are the guest's all the time (flags.go). What else differs from the guest's state is known for each place when
// it is translated, and made up for where two ways meet or Go takes over (state.go, link.go).
package direct

import "tandem/machine/jit/amd64"

// The host's registers that are not the guest's. RSP is the stack of the host's calls: see branch.go.
const (
	t0    = amd64.RCX // JRCXZ jumps by it, and leaves flags alone
	t1    = amd64.R10
	frame = amd64.R11 // its low bits are zoneShift, for SHRX
	steps = amd64.R15 // those left, and stepsBias
)

// Margin is how many steps code may execute between two looks at those that are left. It does not run with fewer.
const Margin = 120

// stepsBias makes the upper half of steps 0 where fewer than Margin are left.
const stepsBias = 1<<zoneShift - Margin

const (
	pageShift = 12
	pageSize  = 1 << pageShift
)

func at(off int32) amd64.Mem { return amd64.At(frame, off) }
