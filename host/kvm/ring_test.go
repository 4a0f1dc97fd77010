// SPDX-License-Identifier: Apache-2.0

package kvm

import (
	"math/rand/v2"
	"testing"

	"tandem/checkpoint"
	"tandem/machine"
)

// kernelRing does KVM's part of a ring.
type kernelRing struct {
	ring
	added, reset uint64
	writable     map[uint64]bool
	faults       int
}

// store reports false if the vCPU must stop first.
func (k *kernelRing) store(page uint64) bool {
	if k.writable[page] {
		return true
	}
	if k.added-k.reset == uint64(len(k.entries)) {
		return false
	}
	e := k.entry(k.added)
	e.page, k.writable[page] = page, true
	e.flags.Store(entryDirty)
	k.added++
	k.faults++
	return true
}

func (k *kernelRing) pause(all bool) map[uint64]bool {
	reported := map[uint64]bool{}
	if k.harvest(all, func(_ uint32, page uint64) { reported[page] = true }) {
		for ; k.entry(k.reset).flags.CompareAndSwap(entryReset, 0); k.reset++ {
			delete(k.writable, k.entry(k.reset).page)
		}
	}
	return reported
}

func newKernelRing() *kernelRing {
	return &kernelRing{ring: ring{entries: make([]ringEntry, 64)}, writable: map[uint64]bool{}}
}

func TestRingMissesNoPage(t *testing.T) {
	k, r := newKernelRing(), rand.New(rand.NewPCG(1, 2))
	for pause := range 5000 {
		var written []uint64
		for i := range r.IntN(1 << r.IntN(9)) {
			page := r.Uint64N(1 << r.IntN(10))
			if !k.store(page) {
				if i < len(k.entries)/2 {
					t.Fatalf("pause %d: the ring is full after %d stores", pause, i)
				}
				break
			}
			written = append(written, page)
		}
		reported := k.pause(r.IntN(100) == 0)
		for _, page := range written {
			if !reported[page] {
				t.Fatalf("pause %d misses page %d", pause, page)
			}
		}
	}
}

func TestHotPagesStayWritable(t *testing.T) {
	k := newKernelRing()
	for range 10 * hotPauses {
		k.store(1)
		k.pause(false)
	}
	if k.faults != 10 {
		t.Errorf("%d faults, want 10", k.faults)
	}
	if reported := k.pause(false); len(reported) > 0 {
		t.Errorf("a page that has cooled down is still reported: %v", reported)
	}
}

func TestRingsFitACheckpoint(t *testing.T) {
	for vcpus := 1; vcpus <= machine.MaxNativeCPUs; vcpus++ {
		if n := ringEntries(vcpus); n&(n-1) != 0 || n < 1024 || n*vcpus > checkpoint.MaxTracked {
			t.Errorf("%d vCPUs have rings of %d entries", vcpus, n)
		}
	}
}
