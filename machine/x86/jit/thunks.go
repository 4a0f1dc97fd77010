// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/core"
	"tandem/machine/jit/amd64"
)

// thunks are the places of what all traces share.
type thunks struct {
	enter, leave int
	elsewhere    int    // where the jump cache has an address, but for its first place
	other        [2]int // a page that is at its second place
	split        [4]int // or bytes in two pages
	table        int    // or an entry of a page table
	across       [4]int // stores to two pages, see storeAcross
	change       int    // to another context
	nowhere      int    // see Nowhere
}

// writeThunks writes them.
func (c *Cache) writeThunks() {
	t := &c.tr
	t.origin, t.Code = 0, c.rw[:0:maxTraceBytes]
	t.writeEnter(t.layout.CPU.Shared)
	t.thunks.leave = len(t.Code)
	t.writeLeave(t.layout.CPU.Shared)
	for i := range t.thunks.other {
		t.thunks.other[i] = len(t.Code)
		t.writeOther(i == 1, t.Ret)
	}
	for i := range t.thunks.split {
		t.thunks.split[i] = len(t.Code)
		t.writeOther(false, func() { t.split(8 << i) })
	}
	t.thunks.table = len(t.Code)
	t.writeOther(true, t.table)
	for i := range t.thunks.across {
		t.thunks.across[i] = len(t.Code)
		t.writeAcross(8 << i)
	}
	t.writeElsewhere(t.thunks.leave)
	t.thunks.change = len(t.Code)
	t.writeChange(t.layout.CPU.Shared)
	t.thunks.nowhere = len(t.Code)
	t.bytes(0xe8, 0, 0, 0, 0)
	t.pointTo(len(t.Code)-4, t.thunks.leave)
	t.write(Site{Reason: core.AtOffset}, 0)
	c.used = len(t.Code)
}

// asm adds to the encoder what only this translator writes.
type asm struct {
	amd64.Asm
	wide int32 // Layout.Wide
}

func (a *asm) bytes(b ...byte) { a.Code = append(a.Code, b...) }

// writeEnter loads the guest's registers and jumps to Target. It is called with the Frame in
// RBX and the steps left in R15.
func (a *asm) writeEnter(shared int32) {
	a.Store(amd64.S64, amd64.At(amd64.RBX, nativeAt), frame)
	a.Mov(amd64.S64, frame, amd64.RBX)
	a.Load(amd64.S64, t0, at(vectorsAt))
	a.loadVectors(at(upperAt))
	a.LdMXCSR(at(mxcsrAt))
	a.Load(amd64.S64, t0, at(regsAt))
	a.moveUnit(shared, frstor)
	for guest, host := range homes {
		if host&inFrame != 0 {
			a.Load(amd64.S64, t1, amd64.At(t0, int32(8*guest)))
			a.Store(amd64.S64, home(host), t1)
		} else {
			a.Load(amd64.S64, host, amd64.At(t0, int32(8*guest)))
		}
	}
	a.JmpM(at(targetAt))
}

// writeLeave stores them and returns to Go. It is called: the return address tells the site.
func (a *asm) writeLeave(shared int32) {
	a.bytes(0x8f, 0x84, 0x24, byte(siteAt&0xff), byte(siteAt>>8&0xff), byte(siteAt>>16&0xff), byte(siteAt>>24&0xff)) // pop [rsp+siteAt]
	a.Store(amd64.S64, at(addressAt), t0)
	a.Load(amd64.S64, t0, at(regsAt))
	for guest, host := range homes {
		if host&inFrame != 0 {
			a.Load(amd64.S64, t1, home(host))
			host = t1
		}
		a.Store(amd64.S64, amd64.At(t0, int32(8*guest)), host)
	}
	a.moveUnit(shared, fnsave)
	a.StMXCSR(at(mxcsrAt))
	a.LdMXCSR(at(hostAt))
	a.Load(amd64.S64, t0, at(vectorsAt))
	a.storeVectors()
	a.Load(amd64.S64, frame, at(nativeAt))
	a.bytes(0xc3)
}

// loadVectors and storeVectors move all vector registers that the guest has, at RBP. Upper is in memory.
func (a *asm) loadVectors(upper amd64.Mem) {
	whole, loaded := a.NewLabel(), a.NewLabel()
	a.MI(amd64.CMP, amd64.S64, upper, 0)
	a.Jcc(amd64.NE, whole)
	a.vectors(0x6f, 128)
	a.Jmp(loaded)
	a.Bind(whole)
	a.vectors(0x6f, 256)
	a.loadHigh()
	a.Bind(loaded)
	a.loadWide()
}

func (a *asm) storeVectors() {
	a.vectors(0x7f, 256)
	a.storeWide()
	a.bytes(0xc5, 0xf8, 0x77) // vzeroupper
}

// vectors moves all vector registers from or to memory at RBP: vmovdqu, by its opcode. Where
// upper halves are 0 they must not be loaded: processors that believe them in use are slow
// with instructions that have no VEX.
func (a *asm) vectors(opcode byte, width int) {
	for i := range byte(16) {
		prefix := byte(0xfa) // vvvv unused, F3
		if width == 256 {
			prefix |= 4
		}
		if i >= 8 {
			prefix &^= 0x80
		}
		off := int(i) * 32
		a.bytes(0xc5, prefix, opcode, 0x85|i&7<<3, byte(off), byte(off>>8), 0, 0)
	}
}

// home is where a register of the guest is that has none of the host.
func home(r amd64.Reg) amd64.Mem { return at(homeAt + int32(r&^inFrame)*8) }
