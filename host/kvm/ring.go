// SPDX-License-Identifier: Apache-2.0

package kvm

import (
	"math/bits"

	"tandem/checkpoint"
)

// ring is a vCPU's list of the pages that it has written. KVM adds a page at its first store, and again only after
// its entry is reset. The vCPU stops when the ring is full, which bounds a checkpoint.
//
// A fault costs several times as much as comparing a page, and a busy guest writes mostly the same pages again. So an
// entry is reset only after hotPauses pauses. Until then its page stays writable, and counts as written at each pause.
type ring struct {
	mapped  []byte
	entries []ringEntry
	// The entries from oldest up to next have been seen, and are not reset.
	oldest, next uint64
	seen         [hotPauses]uint64 // next, at each of the last pauses
	pauses       int
}

const hotPauses = 8

// ringEntries is the size of each ring of a machine. It is a power of two.
func ringEntries(vcpus int) int {
	return min(8<<10, checkpoint.MaxTracked>>bits.Len(uint(vcpus-1)))
}

func (r *ring) entry(n uint64) *ringEntry { return &r.entries[n&uint64(len(r.entries)-1)] }

// harvest calls written for each page that the stopped vCPU may have written since the last call. It reports whether
// it has marked entries to be reset: those that are old, or all.
func (r *ring) harvest(all bool, written func(slot uint32, page uint64)) (reset bool) {
	size := uint64(len(r.entries))
	for r.next-r.oldest < size && r.entry(r.next).flags.Load()&entryDirty != 0 {
		r.next++
	}
	for n := r.oldest; n < r.next; n++ {
		e := r.entry(n)
		written(e.slot, e.page)
	}
	r.seen[r.pauses%hotPauses] = r.next
	r.pauses++
	keep := max(r.seen[r.pauses%hotPauses], r.next-min(r.next, size/2))
	if all {
		keep = r.next
	}
	for reset = r.oldest < keep; r.oldest < keep; r.oldest++ {
		r.entry(r.oldest).flags.Store(entryReset)
	}
	return reset
}
