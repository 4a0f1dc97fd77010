// SPDX-License-Identifier: Apache-2.0

package kvm

import (
	"cmp"
	"errors"
	"slices"
	"sync"

	"tandem/internal/machine/mem"
)

// dirtyLog gives KVM the guest's memory, and finds the pages that the vCPUs write.
//
//	protected ─ a store ─► in a ring ─ cold, or the ring is full ─► spilled and protected ─ a pause ─► protected
//
// A page counts as written at each pause while it is in a ring or spilled. So it can be protected again while the
// vCPUs run: a store that comes just before is not logged, but the page is compared once more anyway.
type dirtyLog struct {
	kernel     memoryKernel
	maxSpilled int

	mu        sync.Mutex
	slots     []slot
	rings     []*ring
	spilled   []mem.PFN
	isSpilled []uint64 // a bit for each page
	// needsReprotect is set when a reset was disturbed. KVM may then have left spilled pages writable, for good.
	needsReprotect bool
}

// memoryKernel is what a dirtyLog needs of KVM.
type memoryKernel interface {
	// setSlot maps a slot, changes whether it logs, or removes it if its Size is 0.
	setSlot(index int, s slot) error
	// resetRings protects the pages of the marked entries again, and frees the entries. It returns their number, and
	// whether a signal may have interrupted it.
	resetRings() (n int, interrupted bool, err error)
}

// slot is a part of the guest's memory, as KVM has it.
type slot struct {
	mem.Region
	logs bool
}

// slotSize bounds a slot. To start or stop logging takes KVM a time that grows with the slot, and no ring can be reset meanwhile.
const slotSize = 1 << 30

func newDirtyLog(kernel memoryKernel, pages mem.PFN, maxSpilled int) *dirtyLog {
	return &dirtyLog{kernel: kernel, maxSpilled: maxSpilled, isSpilled: make([]uint64, pages/64+1)}
}

// split cuts large regions at multiples of slotSize. Those never move, so each part keeps its index.
func split(regions []mem.Region) (parts []mem.Region) {
	for _, r := range regions {
		for r.Size > slotSize {
			n := slotSize - r.Address%slotSize
			parts = append(parts, mem.Region{Address: r.Address, Offset: r.Offset, Size: n})
			r = mem.Region{Address: r.Address + n, Offset: r.Offset + n, Size: r.Size - n}
		}
		parts = append(parts, r)
	}
	return parts
}

// mapRegions tells KVM where RAM lies now.
func (l *dirtyLog) mapRegions(regions []mem.Region) (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	parts := split(regions)
	if l.slots == nil {
		l.slots = make([]slot, len(parts))
	}
	for i, r := range parts {
		s := &l.slots[i]
		if s.Region == r {
			continue
		}
		if s.Size > 0 {
			err = cmp.Or(err, l.kernel.setSlot(i, slot{}))
		}
		if s.Region = r; r.Size > 0 {
			err = cmp.Or(err, l.kernel.setSlot(i, *s))
		}
	}
	return err
}

// setLogging turns logging on or off, for one slot after the other. The vCPUs may run.
func (l *dirtyLog) setLogging(on bool) (err error) {
	for i := 0; i < len(l.slots) && err == nil; i++ {
		l.mu.Lock()
		err = l.setSlotLogging(i, on)
		l.mu.Unlock()
	}
	return err
}

func (l *dirtyLog) setSlotLogging(i int, on bool) error {
	s := &l.slots[i]
	if was := s.logs; was == on {
		return nil
	}
	if s.logs = on; s.Size == 0 {
		return nil
	}
	return l.kernel.setSlot(i, *s)
}

func (l *dirtyLog) page(e *ringEntry) mem.PFN {
	return mem.PFN(l.slots[e.slot].Offset>>mem.PageShift + e.page)
}

// harvest calls written for each page that the stopped vCPUs may have written since the last call. It reports whether
// cool has something to do.
func (l *dirtyLog) harvest(written func(mem.PFN)) (cold bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.spilled {
		written(p)
		l.isSpilled[p/64] = 0
	}
	l.spilled = l.spilled[:0]
	for _, r := range l.rings {
		cold = r.harvest(func(e *ringEntry) { written(l.page(e)) }) || cold
	}
	if l.needsReprotect {
		l.needsReprotect, err = false, l.protectAll()
	}
	return cold, err
}

// protectAll makes KVM protect each page, which it does when logging begins.
func (l *dirtyLog) protectAll() (err error) {
	for i, s := range slices.Clone(l.slots) {
		err = cmp.Or(err, l.setSlotLogging(i, false), l.setSlotLogging(i, s.logs))
	}
	return err
}

// cool protects the pages of the cold entries again. The vCPUs may run.
func (l *dirtyLog) cool() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	marked := 0
	for _, r := range l.rings {
		marked += r.markCold(l.spill)
	}
	return l.reset(marked)
}

// makeRoom frees entries of a full ring, while the other vCPUs run. It reports false if too many pages wait for a pause.
func (l *dirtyLog) makeRoom(r *ring) (bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r.makeRoom()
	marked := r.markCold(l.spill)
	return r.oldest >= r.cold, l.reset(marked)
}

// spill keeps the page of an entry for the next pause, if there is room.
func (l *dirtyLog) spill(e *ringEntry) bool {
	p := l.page(e)
	word, bit := &l.isSpilled[p/64], uint64(1)<<(p%64)
	if *word&bit == 0 && len(l.spilled) < l.maxSpilled {
		*word, l.spilled = *word|bit, append(l.spilled, p)
	}
	return *word&bit != 0
}

// reset has KVM reset the marked entries.
//
// Since Linux 6.17 the request ends early if a signal is pending, and then returns no error. It has also freed some
// entries without protecting their pages, so repeating it is not enough.
func (l *dirtyLog) reset(marked int) error {
	const maxTries = 1000
	for tries := 0; marked > 0; tries++ {
		if tries == maxTries {
			return errors.New("KVM does not reset its dirty rings: see the kernel's log")
		}
		n, interrupted, err := l.kernel.resetRings()
		if err != nil {
			return err
		}
		l.needsReprotect = l.needsReprotect || interrupted || n != marked
		marked -= n
	}
	return nil
}
