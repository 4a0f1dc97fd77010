// SPDX-License-Identifier: Apache-2.0

package kvm

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"tandem/internal/core/checkpoint"
	"tandem/internal/machine"
	"tandem/internal/machine/mem"
)

// fakeKernel does KVM's part of a dirtyLog, for one slot and two vCPUs. It resets rings as Linux 6.17 does.
type fakeKernel struct {
	*dirtyLog
	t            *testing.T
	added, freed [2]uint64
	logs         bool
	writable     map[mem.PFN]bool
	faults       int
	signal       func() bool // reports that one is pending
	sleeps       bool        // the thread does, for such a signal
}

const fakePages, fakeEntries, fakeSpilled = 1024, 64, 128

func newFakeKernel(t *testing.T) *fakeKernel {
	k := &fakeKernel{t: t, writable: map[mem.PFN]bool{}, signal: func() bool { return false }}
	k.dirtyLog = newDirtyLog(k, fakePages, fakeSpilled)
	k.rings = []*ring{{entries: make([]ringEntry, fakeEntries)}, {entries: make([]ringEntry, fakeEntries)}}
	k.must(k.mapRegions([]mem.Region{{Size: fakePages * mem.PageSize}}))
	k.must(k.setLogging(true))
	return k
}

func (k *fakeKernel) must(err error) {
	k.t.Helper()
	if err != nil {
		k.t.Fatal(err)
	}
}

func (k *fakeKernel) setSlot(_ int, s slot) error {
	if s.logs && !k.logs {
		clear(k.writable)
	}
	k.logs = s.logs
	return nil
}

// resetRings protects a page only when it has freed the next entry, and looks for a signal in between.
func (k *fakeKernel) resetRings() (n int, interrupted bool, err error) {
	for i, r := range k.rings {
		for last := mem.PFN(fakePages); ; n++ {
			e := r.entry(k.freed[i])
			if (k.sleeps || e.flags.Load() == entryReset) && k.signal() {
				return n, k.sleeps, nil
			}
			if delete(k.writable, last); !e.flags.CompareAndSwap(entryReset, 0) {
				break
			}
			last = mem.PFN(e.page)
			k.freed[i]++
		}
	}
	return n, false, nil
}

// store reports false if all vCPUs must be paused first.
func (k *fakeKernel) store(vcpu int, p mem.PFN) bool {
	if k.writable[p] {
		return true
	}
	if k.added[vcpu]-k.freed[vcpu] == fakeEntries {
		ok, err := k.makeRoom(k.rings[vcpu])
		if k.must(err); !ok {
			return false
		}
	}
	e := k.rings[vcpu].entry(k.added[vcpu])
	e.page, k.writable[p] = uint64(p), true
	e.flags.Store(entryDirty)
	k.added[vcpu]++
	k.faults++
	return true
}

func (k *fakeKernel) pause() map[mem.PFN]bool {
	reported := map[mem.PFN]bool{}
	_, err := k.harvest(func(p mem.PFN) { reported[p] = true })
	k.must(err)
	return reported
}

// Each pause reports all pages that were written since the last, whenever pages are protected again and whatever
// interrupts that. An interruption shows either in the count or in the thread's sleep.
func TestLogMissesNoPage(t *testing.T) {
	k, r := newFakeKernel(t), rand.New(rand.NewPCG(1, 2))
	k.signal = func() bool { return r.IntN(200) == 0 }
	for pause := range 5000 {
		k.sleeps = pause%2 == 0
		var written []mem.PFN
		for range r.IntN(1 << r.IntN(10)) {
			if r.IntN(50) == 0 {
				k.must(k.cool())
			}
			p := mem.PFN(r.IntN(1 << r.IntN(11)))
			if !k.store(r.IntN(2), p) {
				break
			}
			written = append(written, p)
		}
		reported := k.pause()
		if len(reported) > 2*fakeEntries+fakeSpilled {
			t.Fatalf("pause %d reports %d pages", pause, len(reported))
		}
		for _, p := range written {
			if !reported[p] {
				t.Fatalf("pause %d misses page %d", pause, p)
			}
		}
	}
}

// A working set that is larger than a ring needs no pause. One that is larger than a checkpoint does.
func TestFullRingNeedsNoPause(t *testing.T) {
	k := newFakeKernel(t)
	for i := range 10 * fakeSpilled {
		if !k.store(0, mem.PFN(i%fakeSpilled)) {
			t.Fatalf("store %d needs a pause", i)
		}
	}
	for p := mem.PFN(0); k.store(0, p); p++ {
		if p > fakeSpilled+fakeEntries {
			t.Fatalf("%d pages need no pause", p)
		}
	}
}

func TestHotPagesStayWritable(t *testing.T) {
	k := newFakeKernel(t)
	for range 10 * hotPauses {
		k.store(0, 1)
		k.pause()
		k.must(k.cool())
	}
	if k.faults != 10 {
		t.Errorf("%d faults, want 10", k.faults)
	}
	if k.pause(); len(k.pause()) > 0 {
		t.Error("a page that has cooled down is still reported")
	}
}

// All pages that can wait for a pause fit into one checkpoint.
func TestLimitsFitACheckpoint(t *testing.T) {
	for vcpus := 1; vcpus <= machine.MaxNativeCPUs; vcpus++ {
		if n, spilled := trackingLimits(vcpus); n&(n-1) != 0 || n < 2048 || n*vcpus+spilled > checkpoint.MaxTracked {
			t.Errorf("%d vCPUs have rings of %d entries, and %d more pages", vcpus, n, spilled)
		}
	}
}

// Slots begin at multiples of a GiB, so that they cut no huge page.
func TestSplit(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	region := func(address, offset, size uint64) mem.Region {
		return mem.Region{Address: address, Offset: offset, Size: size}
	}
	got := split([]mem.Region{region(mib, mib, 3*gib-mib), region(4*gib, 3*gib, gib+mib), region(0, 4*gib+mib, 0)})
	want := []mem.Region{region(mib, mib, gib-mib), region(gib, gib, gib), region(2*gib, 2*gib, gib),
		region(4*gib, 3*gib, gib), region(5*gib, 4*gib, mib), region(0, 4*gib+mib, 0)}
	if !slices.Equal(got, want) {
		t.Errorf("got %x, want %x", got, want)
	}
}

// Waits that overlap count once.
func TestWaits(t *testing.T) {
	var w waits
	at := func(s int64) time.Time { return time.Unix(s, 0) }
	w.add(at(1), at(4))
	w.add(at(2), at(5))
	w.add(at(10), at(11))
	if sum := w.take(); sum != 5*time.Second || w.take() != 0 {
		t.Errorf("%v, want 5s once", sum)
	}
}
