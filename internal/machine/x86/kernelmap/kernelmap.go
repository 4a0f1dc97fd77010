// SPDX-License-Identifier: Apache-2.0

// Package kernelmap maps the pages that a guest's kernel uses most with the host's MMU, so that its traces
// need no TLB lookup for them.
//
// The upper half of the guest's address space is divided into zones of 4 GiB. A trace adds an offset to each
// address, which it finds in a table by the bits 32 to 47 of the address or of its base register:
//
//	guest address + table[bits 32 to 47] = host address
//
// No access can leave the zones. Each offset leads to a range that is reserved for its zone, or to a trap range
// in which nothing is ever mapped, and each range has a guard of more than Reach bytes on both sides. If the bits
// 48 to 63 of the guest address are not all set, those of the host address are not all clear. Linux gives a
// process no such address unless it asks for one, so the access faults.
//
// A Map holds only translations that the software TLB could hold too. It drops one as soon as it is outdated.
//
// # Why is the kernel mapped only after the guest has settled, and page by page?
//
// A boot touches most kernel pages once, and a fault costs as much as thousands of lookups. A server's kernel works on
// a few hundred pages. Whole large pages cannot be mapped for stores, because the first store to each 4 KiB must be
// noticed: it may hold a page table or code, or be due for the state hash.
package kernelmap

import (
	"encoding/binary"
	"slices"

	"tandem/internal/machine/core"
	"tandem/internal/machine/mem"
)

// Reach is how far an access may lie from the address by which its zone was chosen.
const Reach = guardSize - mem.PageSize

const (
	zoneShift = 32
	numZones  = 1 << 16
	guardSize = 2 << 20
	zoneSize  = 1<<zoneShift + 2*guardSize
	upperBits = 0xffff << 48

	maxZones = 32 // Linux needs six, and one more for each 4 GiB of RAM
	maxPages = 4096

	// MaxMappings is how many of the host's mappings a Map can take.
	MaxMappings = 2*maxPages + maxZones + 1

	_ = uint(core.KernelTableSize - 8*numZones)
)

// Rights says what the host allows for a page.
type Rights uint8

// The rights of a page.
const (
	None Rights = iota
	Read
	ReadWrite
)

// Map is the kernel's half of an address space as the host has mapped it. It implements tlb.KernelMirror.
type Map struct {
	// Changes counts the calls to the host's MMU.
	Changes uint64

	mmu      core.MMU
	table    []byte
	trap     uintptr // where all zones without a range of their own lead
	zones    []zone
	pages    map[uint64]page      // by guest address
	writable map[mem.PFN][]uint64 // the guest addresses through which a page of RAM can be written
}

type page struct {
	pfn    mem.PFN
	rights Rights
}

// zone is the host's address range for 4 GiB of the guest's, without the guards.
type zone struct {
	va   uint64
	host uintptr
}

// New returns an empty Map, or nil if the host has no addresses for it. Traces find the table at the end of
// mmu.Low.
func New(mmu core.MMU) *Map {
	trap := mmu.Reserve(zoneSize)
	if trap == 0 {
		return nil
	}
	m := &Map{mmu: mmu, trap: trap + guardSize, table: mmu.Low()[core.LowSize-core.KernelTableSize:],
		pages: map[uint64]page{}, writable: map[mem.PFN][]uint64{}}
	for n := range uint64(numZones) {
		m.enter(zone{upperBits | n<<zoneShift, m.trap})
	}
	return m
}

func (m *Map) enter(z zone) {
	binary.LittleEndian.PutUint64(m.table[8*(z.va>>zoneShift%numZones):], uint64(z.host)-z.va)
}

// Table returns the table of offsets.
func (m *Map) Table() []byte { return m.table }

// Empty reports whether no page is mapped.
func (m *Map) Empty() bool { return len(m.pages) == 0 }

// hostAddress returns the host's address for a guest address, or 0 if that is in no zone.
func (m *Map) hostAddress(va uint64) uintptr {
	for _, z := range m.zones {
		if (va-z.va)>>zoneShift == 0 {
			return z.host + uintptr(va-z.va)
		}
	}
	return 0
}

// GuestAddress returns the guest address for a host address that has faulted, if that is in a zone.
func (m *Map) GuestAddress(host uint64) (va uint64, ok bool) {
	for _, z := range m.zones {
		if off := host - uint64(z.host); off>>zoneShift == 0 {
			return z.va + off, true
		}
	}
	return 0, false
}

// AddZone gives the zone of an address in the upper half a range of its own, if it has none and there is room.
func (m *Map) AddZone(va uint64) {
	if va>>47 != 1<<17-1 || len(m.zones) == maxZones || m.hostAddress(va) != 0 {
		return
	}
	if first := m.mmu.Reserve(zoneSize); first != 0 {
		z := zone{va >> zoneShift << zoneShift, first + guardSize}
		m.zones = append(m.zones, z)
		m.enter(z)
	}
}

// Rights returns what the host allows for a page.
func (m *Map) Rights(vpage uint64) Rights { return m.pages[vpage].rights }

// Grant maps a page of a zone to an offset in RAM, or widens its rights, as far as the host agrees.
func (m *Map) Grant(vpage, off uint64, r Rights) {
	had := m.Rights(vpage)
	if r <= had {
		return
	}
	if had == None && len(m.pages) == maxPages {
		m.Clear()
	}
	host := m.hostAddress(vpage)
	if host == 0 { // unmapAll has given the zone up
		return
	}
	m.Changes++
	if had == Read && m.mmu.Protect(host, mem.PageSize, true) || had == None && m.mmu.Map(host, mem.PageSize, off, r == ReadWrite) {
		p := mem.PFN(off >> mem.PageShift)
		if m.pages[vpage] = (page{p, r}); r == ReadWrite {
			m.writable[p] = append(m.writable[p], vpage)
		}
	}
}

// Drop unmaps a page.
func (m *Map) Drop(vpage uint64) {
	p := m.pages[vpage]
	if p.rights == None {
		return
	}
	if others := slices.DeleteFunc(m.writable[p.pfn], func(v uint64) bool { return v == vpage }); len(others) > 0 {
		m.writable[p.pfn] = others
	} else {
		delete(m.writable, p.pfn)
	}
	m.Changes++
	if delete(m.pages, vpage); !m.mmu.Unmap(m.hostAddress(vpage), mem.PageSize) {
		m.unmapAll()
	}
}

// DropStores makes a page of RAM read-only wherever it is mapped.
func (m *Map) DropStores(p mem.PFN) {
	for _, vpage := range m.writable[p] {
		m.Changes++
		if m.pages[vpage] = (page{p, Read}); !m.mmu.Protect(m.hostAddress(vpage), mem.PageSize, false) {
			m.unmapAll()
			return
		}
	}
	delete(m.writable, p)
}

// Clear unmaps all pages.
func (m *Map) Clear() {
	if !m.Empty() {
		m.unmapAll()
	}
}

// unmapAll replaces whole ranges, for which the host needs no further mapping. If it refuses even that, the
// zone's accesses are sent to the trap range.
func (m *Map) unmapAll() {
	m.Changes += uint64(len(m.pages))/4 + 1
	clear(m.pages)
	clear(m.writable)
	kept := m.zones[:0]
	for _, z := range m.zones {
		if m.mmu.Unmap(z.host-guardSize, zoneSize) {
			kept = append(kept, z)
		} else {
			m.enter(zone{z.va, m.trap})
		}
	}
	m.zones = kept
}
