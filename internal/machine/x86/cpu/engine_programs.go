// SPDX-License-Identifier: Apache-2.0

package cpu

import "tandem/internal/machine/mem"

// A program mostly runs as it did the last time. So the engine remembers for each executable what direct code has gained
// or lost. One that gains is promoted at once, without the wait of hasEarnedMappings. One that loses stays with the
// software TLB, unless it runs much longer than before.
//
// An executable is recognized by where its first page lies in RAM, which stays the same while the guest has it cached.
// A mistake costs only time.

// programRun is what an address space has done so far.
type programRun struct {
	executable uint64 // the frame of its first page, plus one; 0 until that is known
	steps      int64
	promoted   bool
	gained     int64 // the steps that it has run as direct code, less their costs
}

// libraryArea is where Linux begins to map the dynamic loader, libraries and stacks. The first page below it that the
// loader reads is the executable's header.
const libraryArea = 0x7000_0000_0000

// addPage is called with each page that the software TLB loads for the program.
func (r *programRun) addPage(vpage, off uint64) {
	if r.executable == 0 && vpage < libraryArea {
		r.executable = off>>mem.PageShift + 1
	}
}

// addDirect counts steps that ran as direct code. Their cost grows by half, for removing the mappings after the program's end.
func (r *programRun) addDirect(steps, cost int64) {
	r.steps += steps
	r.gained += steps - cost - cost/2
}

// programRecord is what earlier runs of an executable have shown.
type programRecord struct {
	executable uint64
	steps      int64 // of the last run
	balance    int64 // the next run is promoted at once if this is positive
}

// programHistory has the records of the executables that have run lately.
type programHistory [256]programRecord

// retryShare is the part of a losing program's steps that is spent on trying direct code again.
const retryShare = 64

func (h *programHistory) find(executable uint64) (record *programRecord, known bool) {
	record = &h[executable*0x9e3779b97f4a7c15>>56]
	return record, executable != 0 && record.executable == executable
}

// note adds a run that has ended. mappingCost estimates what its mappings would have cost.
func (h *programHistory) note(r programRun, mappingCost int64) {
	if r.executable == 0 || r.steps < DirectAfter {
		return
	}
	record, known := h.find(r.executable)
	switch {
	case !known: // a first run is cold, and is promoted late if at all, so its gain says little
		*record = programRecord{executable: r.executable, balance: r.steps - mappingCost}
	case r.promoted:
		record.balance += r.gained
	default:
		record.balance += r.steps / retryShare
	}
	record.steps, record.balance = r.steps, min(max(record.balance, -firstCredit), firstCredit)
}
