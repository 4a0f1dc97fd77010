// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/internal/machine/core"
	"tandem/internal/machine/jit/amd64"
)

// thunks holds the offsets of the routines that all traces share.
type thunks struct {
	enter, exit          int
	probeWays            int    // tries the other ways of the jump cache
	slowLookup           [2]int // tries both TLB slots, for loads and for stores
	pageLookup           [2]int // the same for code that may then use all of the page
	splitLoad            [4]int // also handles a load that crosses pages
	tableStore           int    // also handles a store to a page table
	splitStore           [4]int // handles a store that crosses pages
	switchContext        int    // switches to a sibling context
	noCode               int    // see NoCode
	faulted, resumeFault int    // see writeFaultThunks

	enterSyscall, leaveSyscall int // see syscall.go
}

// writeThunks writes all thunks at the start of the cache.
func (c *Cache) writeThunks() {
	t := &c.tr
	t.Origin, t.Code = 0, c.rw[:0:maxTraceBytes]
	t.writeEnter(t.layout.CPU.Shared)
	t.thunks.exit = len(t.Code)
	t.writeExit(t.layout.CPU.Shared)
	for i := range t.thunks.slowLookup {
		t.thunks.slowLookup[i] = len(t.Code)
		t.writeSlowLookup(i == 1, true, t.Ret)
		t.thunks.pageLookup[i] = len(t.Code)
		t.writeSlowLookup(i == 1, false, t.Ret)
	}
	for i := range t.thunks.splitLoad {
		t.thunks.splitLoad[i] = len(t.Code)
		t.writeSlowLookup(false, true, func() { t.writeSplitLoad(8 << i) })
	}
	t.thunks.tableStore = len(t.Code)
	t.writeSlowLookup(true, true, t.writeTableStore)
	for i := range t.thunks.splitStore {
		t.thunks.splitStore[i] = len(t.Code)
		t.writeSplitStore(8 << i)
	}
	t.writeProbeWays(t.thunks.exit)
	t.thunks.switchContext = len(t.Code)
	t.writeSwitchContext(t.layout.CPU.Shared)
	t.thunks.noCode = len(t.Code)
	t.callThunk(t.thunks.exit)
	t.writeExitRecord(Exit{Reason: core.AtOffset}, 0)
	t.writeFaultThunks()
	t.thunks.leaveSyscall = len(t.Code)
	t.writeLeaveSyscall()
	t.thunks.enterSyscall = len(t.Code)
	t.writeEnterSyscall()
	c.used = len(t.Code)
	c.writeSyscallTrace()
}

// writeEnter writes the thunk that loads the guest's registers and jumps to Frame.Target. Go calls it with
// the Frame in RBX and the steps left in R15.
func (t *translator) writeEnter(shared int32) {
	t.Store(amd64.S64, amd64.At(amd64.RBX, goRSPAt), frame)
	t.Mov(amd64.S64, frame, amd64.RBX)
	t.Load(amd64.S64, t0, at(vectorsAt))
	t.LoadVectors(t0, at(upperAt))
	t.LdMXCSR(at(mxcsrAt))
	t.Load(amd64.S64, t0, at(regsAt))
	t.LoadX87(amd64.At(t0, shared))
	t.loadRegisters()
	t.JmpM(at(targetAt))
}

// loadRegisters loads the guest's general registers from the vCPU, whose address is in t0.
func (t *translator) loadRegisters() {
	for guest, host := range registerMap {
		if host&spilledBit != 0 {
			t.Load(amd64.S64, t1, amd64.At(t0, int32(8*guest)))
			t.Store(amd64.S64, spillSlot(host), t1)
		} else {
			t.Load(amd64.S64, host, amd64.At(t0, int32(8*guest)))
		}
	}
}

// storeRegisters is the reverse of loadRegisters. It leaves the vCPU's address in t0.
func (t *translator) storeRegisters() {
	t.Load(amd64.S64, t0, at(regsAt))
	for guest, host := range registerMap {
		if host&spilledBit != 0 {
			t.Load(amd64.S64, t1, spillSlot(host))
			host = t1
		}
		t.Store(amd64.S64, amd64.At(t0, int32(8*guest)), host)
	}
}

// writeExit writes the thunk that stores the guest's registers and returns to Go. Traces call it, so its
// return address is that of the exit record.
func (t *translator) writeExit(shared int32) {
	t.PopM(at(exitRecordAt))
	t.Store(amd64.S64, at(addressAt), t0)
	t.storeRegisters()
	t.StoreX87(amd64.At(t0, shared))
	t.StMXCSR(at(mxcsrAt))
	t.LdMXCSR(at(goMXCSRAt))
	t.Load(amd64.S64, t0, at(vectorsAt))
	t.StoreVectors(t0)
	t.Load(amd64.S64, frame, at(goRSPAt))
	t.Ret()
}

// spillSlot returns the slot in the Frame for an entry of registerMap that has spilledBit.
func spillSlot(r amd64.Reg) amd64.Mem { return at(spilledAt + int32(r&^spilledBit)*8) }
