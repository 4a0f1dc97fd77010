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
	t.Origin, t.Code = 0, c.rw[:0:maxTraceBytes]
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
	t.callThunk(t.thunks.leave)
	t.write(Site{Reason: core.AtOffset}, 0)
	c.used = len(t.Code)
}

// writeEnter loads the guest's registers and jumps to Target. It is called with the Frame in
// RBX and the steps left in R15.
func (t *translator) writeEnter(shared int32) {
	t.Store(amd64.S64, amd64.At(amd64.RBX, nativeAt), frame)
	t.Mov(amd64.S64, frame, amd64.RBX)
	t.Load(amd64.S64, t0, at(vectorsAt))
	t.LoadVectors(t0, at(upperAt))
	t.LdMXCSR(at(mxcsrAt))
	t.Load(amd64.S64, t0, at(regsAt))
	t.LoadX87(amd64.At(t0, shared))
	for guest, host := range homes {
		if host&inFrame != 0 {
			t.Load(amd64.S64, t1, amd64.At(t0, int32(8*guest)))
			t.Store(amd64.S64, home(host), t1)
		} else {
			t.Load(amd64.S64, host, amd64.At(t0, int32(8*guest)))
		}
	}
	t.JmpM(at(targetAt))
}

// writeLeave stores them and returns to Go. It is called: the return address tells the site.
func (t *translator) writeLeave(shared int32) {
	t.PopM(at(siteAt))
	t.Store(amd64.S64, at(addressAt), t0)
	t.Load(amd64.S64, t0, at(regsAt))
	for guest, host := range homes {
		if host&inFrame != 0 {
			t.Load(amd64.S64, t1, home(host))
			host = t1
		}
		t.Store(amd64.S64, amd64.At(t0, int32(8*guest)), host)
	}
	t.StoreX87(amd64.At(t0, shared))
	t.StMXCSR(at(mxcsrAt))
	t.LdMXCSR(at(hostAt))
	t.Load(amd64.S64, t0, at(vectorsAt))
	t.StoreVectors(t0)
	t.Load(amd64.S64, frame, at(nativeAt))
	t.Ret()
}

// home is where a register of the guest is that has none of the host.
func home(r amd64.Reg) amd64.Mem { return at(homeAt + int32(r&^inFrame)*8) }
