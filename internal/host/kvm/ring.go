// SPDX-License-Identifier: Apache-2.0

package kvm

import (
	"math/bits"

	"tandem/internal/core/checkpoint"
)

// ring is a vCPU's list of the pages that it has written. KVM adds a page at its first store, and again only after
// its entry is reset. The vCPU leaves the guest when the ring is full.
//
// A fault costs several times as much as comparing a page, and a busy guest writes mostly the same pages again. So an
// entry is reset only after hotPauses pauses. Until then its page stays writable, and counts as written at each pause.
type ring struct {
	mapped  []byte
	entries []ringEntry
	// The entries from oldest up to next have been seen, and are not reset. Those before cold are due for it.
	oldest, cold, next uint64
	seen               [hotPauses]uint64 // next, at each of the last pauses
	pauses             int
}

const hotPauses = 7

// trackingLimits returns the size of each ring of a machine, which is a power of two, and how many pages may wait for a
// pause outside the rings. A guest whose working set overflows its ring is far slower, but a larger ring would let each
// pause compare that many more pages.
func trackingLimits(vcpus int) (ringEntries, spilled int) {
	all := checkpoint.MaxTracked * 4 / 5
	return min(8<<10, all>>bits.Len(uint(vcpus-1))), all / 4
}

func (r *ring) entry(n uint64) *ringEntry { return &r.entries[n&uint64(len(r.entries)-1)] }

// scan finds the entries that KVM has added.
func (r *ring) scan() {
	for r.next-r.oldest < uint64(len(r.entries)) && r.entry(r.next).flags.Load()&entryDirty != 0 {
		r.next++
	}
}

// harvest calls written for each entry of a stopped vCPU, and reports whether some are cold now.
func (r *ring) harvest(written func(*ringEntry)) bool {
	r.scan()
	for n := r.oldest; n < r.next; n++ {
		written(r.entry(n))
	}
	r.seen[r.pauses%hotPauses] = r.next
	r.pauses++
	r.cold = r.seen[r.pauses%hotPauses]
	return r.oldest < r.cold
}

// makeRoom declares the oldest entries of a full ring cold.
func (r *ring) makeRoom() {
	r.scan()
	r.cold = max(r.cold, min(r.next, r.oldest+uint64(len(r.entries)/8)))
}

// markCold marks the cold entries to be reset, for as long as take accepts them. It returns their number.
func (r *ring) markCold(take func(*ringEntry) bool) (marked int) {
	for ; r.oldest < r.cold && take(r.entry(r.oldest)); r.oldest++ {
		r.entry(r.oldest).flags.Store(entryReset)
		marked++
	}
	return marked
}
