// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"tandem/internal/machine/mem"
	"tandem/internal/machine/tlb"
	"tandem/internal/machine/x86/apic"
	"tandem/internal/machine/x86/isa"
)

// Page table entries (SDM vol. 3, 5.5.4).
const (
	ptePresent  = 1 << 0
	pteWrite    = 1 << 1
	pteUser     = 1 << 2
	pteAccessed = 1 << 5
	pteDirty    = 1 << 6
	pteLarge    = 1 << 7
	pteNX       = 1 << 63

	// PhysicalBits is the width of physical addresses that CPUID tells.
	PhysicalBits = 46
	addressMask  = 1<<PhysicalBits - 1
	reserved     = (1<<52 - 1) &^ addressMask
)

// topLevel is that of the root with four levels.
const topLevel = 3

// Error code of a page fault (SDM vol. 3, 5.7).
const (
	faultPresent  = 1 << 0
	faultWrite    = 1 << 1
	faultUser     = 1 << 2
	faultReserved = 1 << 3
	faultFetch    = 1 << 4
)

// access is what a translation is for.
type access uint8

const (
	load access = iota
	store
	fetch
	// system accesses are the processor's own, to descriptor tables and task state: CPL and AC
	// don't matter.
	systemLoad
	systemStore
)

func (a access) writes() bool { return a == store || a == systemStore }

// canonical reports whether bits 63 to 47 are equal.
func canonical(va uint64) bool { return int64(va)<<16>>16 == int64(va) }

// translate returns the physical address for a linear address and fills the current context's TLB, or records
// a fault.
func (c *CPU) translate(va uint64, acc access) (pa uint64, ok bool) {
	key := c.tlbs.Key()
	r := rights(key.Rights)
	if r&longMode != 0 && !canonical(va) {
		c.fault = fault{vector: vectorGP, address: va}
		return 0, false
	}
	if acc >= systemLoad {
		r &^= asUser
		if c.cr4&cr4SMAP != 0 {
			r |= smap
		}
	}
	w := walker{c: c, va: va, acc: acc, rights: r}
	if pa, ok = w.fromRoot(key.Root); !ok {
		code := w.code
		if acc.writes() {
			code |= faultWrite
		}
		if r&asUser != 0 {
			code |= faultUser
		}
		if acc == fetch && r&(noExecute|smep) != 0 {
			code |= faultFetch
		}
		c.fault = fault{vector: vectorPF, code: code, address: va}
		return 0, false
	}
	if acc <= fetch {
		c.fill(va, pa, acc, &w)
	}
	return pa, true
}

// walker is one page table walk.
type walker struct {
	c      *CPU
	va     uint64
	acc    access
	rights rights
	code   uint32 // of the page fault

	path  tlb.Path
	n     int       // the number of entries that have an accessed bit
	entry [4]uint64 // their offsets in RAM
	value [4]uint64
	quiet bool // set no accessed or dirty bits, as for a debugger
	store bool // a store would be allowed too
}

// fromRoot walks the tables of the current paging mode.
func (w *walker) fromRoot(root uint64) (pa uint64, ok bool) {
	switch r := w.rights; {
	case r&paging == 0:
		return w.va, true
	case r&longMode != 0:
		return w.walk(root, topLevel)
	case r&pae != 0:
		return w.walkPAE(root)
	}
	return w.walk32(root)
}

// walk goes down tables of 512 entries from the one at table (SDM vol. 3, 5.5.4).
func (w *walker) walk(table uint64, level int) (pa uint64, ok bool) {
	write, user, nx := true, true, false
	for ; ; level-- {
		shift := uint(12 + 9*level)
		pte, ok := w.read(table+w.va>>shift&511*8, 8, level)
		if !ok || pte&ptePresent == 0 {
			return 0, false
		}
		large := pte&pteLarge != 0 && level > 0
		bad := pte&reserved != 0 || pte&pteNX != 0 && w.rights&noExecute == 0 || large && (level > 2 || pte>>13<<13&(1<<shift-1) != 0)
		if bad {
			w.code = faultPresent | faultReserved
			return 0, false
		}
		write, user, nx = write && pte&pteWrite != 0, user && pte&pteUser != 0, nx || pte&pteNX != 0
		if large || level == 0 {
			if !w.allowed(write, user, nx) {
				return 0, false
			}
			w.mark()
			offset := uint64(1)<<shift - 1
			return pte&addressMask&^offset | w.va&offset, true
		}
		table = pte & addressMask &^ mem.PageMask
	}
}

// walkPAE walks three levels. The four entries of the top level have no rights and no accessed bit (SDM vol.
// 3, 5.4). They are read on each walk, whereas real processors cache them when CR3 is loaded.
func (w *walker) walkPAE(root uint64) (pa uint64, ok bool) {
	w.va &= 0xffff_ffff
	pdpte, ok := w.read(root+w.va>>30*8, 8, 2)
	if !ok || pdpte&ptePresent == 0 {
		return 0, false
	}
	w.n--
	return w.walk(pdpte&addressMask&^mem.PageMask, 1)
}

// walk32 is for two levels of entries of 4 bytes (SDM vol. 3, 5.3).
func (w *walker) walk32(root uint64) (pa uint64, ok bool) {
	w.va &= 0xffff_ffff
	pde, ok := w.read(root+w.va>>22*4, 4, 1)
	if !ok || pde&ptePresent == 0 {
		return 0, false
	}
	write, user := pde&pteWrite != 0, pde&pteUser != 0
	if pde&pteLarge != 0 && w.rights&largePages != 0 {
		if !w.allowed(write, user, false) {
			return 0, false
		}
		w.mark()
		return pde&0xffc0_0000 | pde>>13&0xff<<32 | w.va&0x3f_ffff, true
	}
	pte, ok := w.read(pde&^mem.PageMask+w.va>>12&1023*4, 4, 0)
	if !ok || pte&ptePresent == 0 {
		return 0, false
	}
	if !w.allowed(write && pte&pteWrite != 0, user && pte&pteUser != 0, false) {
		return 0, false
	}
	w.mark()
	return pte&^mem.PageMask | w.va&mem.PageMask, true
}

// read reads an entry. A table outside RAM reads as all ones, which is a reserved bit.
func (w *walker) read(pa, size uint64, level int) (pte uint64, ok bool) {
	off, ok := w.c.sys.RAM.Offset(pa, size)
	if !ok {
		w.code = faultPresent | faultReserved
		return 0, false
	}
	if size == 4 {
		pte = uint64(w.c.ram.Load32(off))
	} else {
		pte = w.c.ram.Load64(off)
	}
	w.path.Add(mem.PFN(off>>mem.PageShift), uint8(level))
	w.entry[w.n], w.value[w.n] = off, pte
	w.n++
	return pte, true
}

// allowed checks the access against the rights of a page (SDM vol. 3, 5.6).
func (w *walker) allowed(write, user, nx bool) bool {
	w.code = faultPresent
	w.store = write || w.rights&(asUser|writeProtect) == 0
	if w.acc == fetch && nx {
		return false
	}
	if w.rights&asUser != 0 {
		return user && (write || !w.acc.writes())
	}
	if w.acc.writes() && !write && w.rights&writeProtect != 0 {
		return false
	}
	if w.acc == fetch {
		return !user || w.rights&smep == 0
	}
	return !user || w.rights&smap == 0
}

// mark sets accessed and dirty bits.
func (w *walker) mark() {
	if w.quiet {
		return
	}
	for i := range w.n {
		need := uint64(pteAccessed)
		if i == w.n-1 && w.acc.writes() {
			need |= pteDirty
		}
		if w.value[i]&need == need {
			continue
		}
		w.c.sys.Mark(w.entry[i])
		w.c.ram.Store32(w.entry[i], uint32(w.value[i]|need))
	}
}

// fill enters a translation into the TLB where the page is RAM.
func (c *CPU) fill(va, pa uint64, acc access, w *walker) {
	vpage := va &^ mem.PageMask
	off, ok := c.sys.RAM.Offset(pa&^mem.PageMask, mem.PageSize)
	watched := c.breaks.data != 0 && c.watches(vpage)
	if !ok || c.mode != isa.Bits64 && va>>32 != 0 || watched && acc == fetch || c.sys.probe != nil && c.probed(va, off, acc) {
		return
	}
	if acc == store {
		// This comes first, because a store to one of the tables just walked may drop all marks.
		c.sys.RAM.Touch(off|pa&mem.PageMask, 1)
	}
	// An access is looked up in the slot of its first byte, with the tag of its last byte's page. So a page
	// that shares its slot with the preceding page, which happens at multiples of 512 GiB, is never entered.
	c.tlbs.Walked(&w.path, vpage)
	if k := &c.sys.engine.kernel; k.on && !watched {
		k.pages.AddZone(vpage)
	}
	if acc == fetch {
		if cp := c.sys.codePage(mem.PFN(off>>mem.PageShift), c.mode, c.sys.engine.pinnedAt(c, vpage)); c.ctx.Code(vpage) != cp {
			c.tlbs.FillCode(vpage, cp)
			c.ctx.findTargets(vpage, cp)
		}
		return
	}
	if c.cpl == 3 {
		c.ctx.account.addPage(c.Step(), vpage, off)
		c.ctx.run.addPage(vpage, off)
		c.sys.engine.settled.ranPrograms = true
	}
	if (vpage == 0 || vpage == lastPage) && c.mode == isa.Bits32 {
		return
	}
	dirty := acc == store || w.store && w.n > 0 && w.value[w.n-1]&pteDirty != 0
	if watched {
		c.ctx.frame.Watched, c.sys.engine.watches = c.watchedBytes(), true
		c.tlbs.FillWatched(vpage, off, dirty)
		return
	}
	if tlb.ReadIndex(vpage) != tlb.ReadIndex(vpage-1) {
		c.tlbs.FillLoads(vpage, off)
	}
	if dirty && tlb.WriteIndex(vpage) != tlb.WriteIndex(vpage-1) {
		c.tlbs.FillStores(vpage, off)
	}
}

// readSlow loads up to 8 bytes from a linear address without the TLB's fast path, at any alignment and from
// RAM or a device.
func (c *CPU) readSlow(va, size uint64, acc access) (v uint64, ok bool) {
	if va&mem.PageMask > mem.PageSize-size {
		for i := range size {
			b, ok := c.readSlow(va+i, 1, acc)
			if !ok {
				return 0, false
			}
			v |= b << (8 * i)
		}
		return v, true
	}
	pa, ok := c.translate(va, acc)
	if !ok {
		return 0, false
	}
	if c.breaks.data != 0 {
		c.watch(va, size, acc)
	}
	c.tell(pa, size, acc)
	return c.readPhysical(pa, size), true
}

// readPhysical loads from RAM or a device. Where there is nothing all bits are ones.
func (c *CPU) readPhysical(pa, size uint64) (v uint64) {
	if off, ok := c.sys.RAM.Offset(pa, size); ok {
		switch size {
		case 1:
			return uint64(c.ram.Load8(off))
		case 2:
			return uint64(c.ram.Load16(off))
		case 4:
			return uint64(c.ram.Load32(off))
		}
		return c.ram.Load64(off)
	}
	if pa&(size-1) != 0 {
		return c.readPhysical(pa, size/2) | c.readPhysical(pa+size/2, size/2)<<(4*size)
	}
	c.resample = true
	v, ok := uint64(0), false
	if pa-apic.Base < apic.Size {
		v, ok = c.local.Load(pa-apic.Base, int(size))
	} else {
		v, ok = c.sys.Bus.Load(pa, int(size))
	}
	if !ok {
		return ^uint64(0) >> (64 - 8*size)
	}
	return v
}

// writable checks that size bytes at a linear address may be written, before the first is.
func (c *CPU) writable(va, size uint64, acc access) bool {
	if _, ok := c.translate(va, acc); !ok {
		return false
	}
	if last := va + size - 1; (va^last)&^mem.PageMask != 0 {
		if _, ok := c.translate(last&^mem.PageMask, acc); !ok {
			return false
		}
	}
	return true
}

// writeSlow stores up to 8 bytes at a linear address the slow way. A store that crosses a
// page checks both before it writes to either.
func (c *CPU) writeSlow(va, size, v uint64, acc access) bool {
	if va&mem.PageMask > mem.PageSize-size {
		if !c.writable(va, size, acc) {
			return false
		}
		for i := range size {
			if !c.writeSlow(va+i, 1, v>>(8*i), acc) {
				return false
			}
		}
		return true
	}
	pa, ok := c.translate(va, acc)
	if ok {
		if c.breaks.data != 0 {
			c.watch(va, size, acc)
		}
		c.tell(pa, size, acc)
		c.writePhysical(pa, size, v)
	}
	return ok
}

// writePhysical stores to RAM or a device.
func (c *CPU) writePhysical(pa, size, v uint64) {
	if off, ok := c.sys.RAM.Offset(pa, size); ok {
		c.sys.RAM.Touch(off, size)
		switch size {
		case 1:
			c.ram.Store8(off, uint8(v))
		case 2:
			c.ram.Store16(off, uint16(v))
		case 4:
			c.ram.Store32(off, uint32(v))
		default:
			c.ram.Store64(off, v)
		}
		return
	}
	if pa&(size-1) != 0 {
		c.writePhysical(pa, size/2, v)
		c.writePhysical(pa+size/2, size/2, v>>(4*size))
		return
	}
	if size < 8 {
		v &= 1<<(8*size) - 1
	}
	c.resample = true
	if pa-apic.Base < apic.Size {
		c.local.Store(pa-apic.Base, int(size), v)
	} else {
		c.sys.Bus.Store(pa, int(size), v)
	}
}
