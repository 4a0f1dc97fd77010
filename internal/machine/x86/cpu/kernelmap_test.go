// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"tandem/internal/machine/core"
	"tandem/internal/machine/mem"
	"tandem/internal/machine/x86/isa"
	"tandem/internal/machine/x86/kernelmap"
)

// The kernel of these tests sees its data and its stack a second time, in the upper half.
const (
	upperHalf  = 0xffff_ffff_8000_0000
	upperData  = upperHalf + lockData
	upperStack = upperHalf + lockStack
)

// newMappedKernel returns a pair in kernel mode, of which b translates with mapped accesses.
func newMappedKernel(t *testing.T, seed uint64, change func(core.MMU) core.MMU) *pair {
	p := newPairOf(t, 1<<20, change, func(g *fexGuest) {
		m := maker{Rand: rand.New(rand.NewPCG(seed, 5)), kernel: true, upper: upperHalf & (1<<32 - 1)}
		for i := range uint64(blocks) {
			g.bytes(lockCode+i*blockSize, m.block(i))
		}
		for _, area := range [...]struct{ at, pages uint64 }{{lockData, 8}, {lockStack, 2}} {
			for va := area.at; va < area.at+area.pages*page; va += page {
				lower := g.load(g.leaf(va &^ (page - 1)))
				g.store(g.leaf(upperHalf+va), lower&^pteUser)
			}
		}
		g.written = append(g.written, g.leaf(upperData)&^(page-1)) // for the accessed and dirty bits
		// Exceptions return to the upper stack.
		for v := range uint64(32) {
			g.bytes(fexIDT+16*v+4, []byte{1}) // IST1
			handler := make([]byte, 0x80)
			g.sys.RAM.Read(g.place(lockHandlers+0x80*v), handler)
			stack := absolute(0x24, 0x20)
			g.bytes(lockHandlers+0x80*v, bytes.Replace(handler, stack(lockStack+page), stack((upperStack+page)&(1<<32-1)), 1))
		}
		for i, v := range [...]uint64{lockCode, 0x10, fixedFlag, upperStack + page, 0} { // the frame of the first IRETQ
			g.store(g.place(g.r[isa.RSP]+8*uint64(i)), v)
		}
	})
	p.b.sys.engine.settled.retranslate = true
	return p
}

// disturbKernel changes at random what the mapped pages depend on.
func disturbKernel(g *fexGuest, r *rand.Rand) {
	leaf := g.leaf(upperData) + 8*r.Uint64N(8)
	switch r.IntN(9) {
	case 0:
		g.sys.RAM.Choose(4, 0) // as the state hash does
	case 1:
		g.store(leaf, g.load(leaf)&^(pteAccessed<<r.IntN(2)))
	case 2: // two pages change places
		other := g.leaf(upperData) + 8*r.Uint64N(8)
		one, two := g.load(leaf), g.load(other)
		g.store(leaf, two)
		g.store(other, one)
	case 3: // the whole upper half becomes read-only, or writable again, in the root or below it
		entry := g.cr3 + 511*8
		if r.IntN(2) == 0 {
			entry = g.load(entry)&^(page-1) + 510*8
		}
		g.store(entry, g.load(entry)^pteWrite)
	case 4, 5: // another address space, with the same upper half or a read-only one
		root := make([]byte, page)
		g.sys.RAM.Read(g.cr3, root)
		root[511*8] ^= byte(r.IntN(2) * pteWrite)
		next := uint64(fexRAM - page)
		if g.cr3 == next {
			next -= page
		}
		g.sys.RAM.Write(next, root)
		g.cr3 = next
		g.changeMode()
	case 6:
		g.sys.DropWrites()
	case 7: // one page of RAM at two addresses
		g.store(leaf, g.load(g.leaf(upperData)+8*r.Uint64N(8)))
	}
}

// A kernel with mapped accesses leaves the same state as the interpreter, while its random code faults and
// its pages come and go. That holds too if the host refuses some requests.
func TestMappedKernelLockstep(t *testing.T) {
	var mappings, faults uint64
	for seed := *firstSeed; seed < *firstSeed+*lockSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			var change func(core.MMU) core.MMU
			if seed%4 == 3 {
				change = func(m core.MMU) core.MMU { return &reluctantMMU{MMU: m} }
			}
			p, r := newMappedKernel(t, uint64(seed), change), rand.New(rand.NewPCG(uint64(seed), 9))
			for range 600 {
				p.run(uint64(1 + r.IntN(1<<r.IntN(10))))
				if r.IntN(8) == 0 {
					same := r.Uint64()
					p.both(func(g *fexGuest) { disturbKernel(g, rand.New(rand.NewPCG(same, 1))) })
				}
				k := &p.b.sys.engine.kernel
				if k.credit = kernelCredit; seed%2 == 0 { // no instruction is excluded for long
					clear(k.faults)
				}
			}
			stats := p.b.sys.Stats().Translated
			mappings, faults = mappings+stats.Mappings, faults+stats.Exits[core.Fault]
		})
	}
	if least := 50 * uint64(*lockSeeds); mappings < least || faults < least {
		t.Errorf("%d mappings changed and %d faults: the programs hardly used the host's MMU", mappings, faults)
	}
}

// A page that has been written through more addresses than the TLB keeps track of loses its right to be written
// at all of them. The kernel's other pages stay mapped, because mapping them again is slow.
func TestMappedKernelSurvivesReusedPage(t *testing.T) {
	const aliases, reused, other = 4, mem.PFN(200), mem.PFN(201)
	p := newMappedKernel(t, 1, nil)
	p.run(1000)
	g := p.b
	pages := g.sys.engine.kernel.pages
	address := func(n uint64) uint64 { return upperData + (64+n)*page }
	grant := func(n uint64, pfn mem.PFN) {
		off := uint64(pfn) << mem.PageShift
		g.sys.RAM.Touch(off, 1)
		if pages.AddZone(address(n)); g.tlbs.MirrorStores(address(n), off) {
			pages.Grant(address(n), off, kernelmap.ReadWrite)
		}
	}
	for n := range uint64(aliases) {
		grant(n, reused)
	}
	grant(aliases, other)
	g.sys.DropStores(reused)
	for n := range uint64(aliases) {
		if r := pages.Rights(address(n)); r != kernelmap.Read {
			t.Errorf("address %d of the reused page has the rights %d", n, r)
		}
	}
	if r := pages.Rights(address(aliases)); r != kernelmap.ReadWrite {
		t.Errorf("the other page has the rights %d", r)
	}
}

// reluctantMMU refuses every fifth change of a mapping.
type reluctantMMU struct {
	core.MMU
	calls int
}

func (m *reluctantMMU) agrees() bool { m.calls++; return m.calls%5 != 0 }

func (m *reluctantMMU) Map(at, n uintptr, off uint64, stores bool) bool {
	return m.agrees() && m.MMU.Map(at, n, off, stores)
}

func (m *reluctantMMU) Protect(at, n uintptr, stores bool) bool {
	return m.agrees() && m.MMU.Protect(at, n, stores)
}

func (m *reluctantMMU) Unmap(at, n uintptr) bool { return m.agrees() && m.MMU.Unmap(at, n) }

// runKernelLoop runs some code again and again, with RBX set. It is called, so that it is not optimized as a loop.
func (p *pair) runKernelLoop(body []byte, rbx, steps uint64) {
	p.t.Helper()
	p.both(func(g *fexGuest) {
		g.bytes(lockCode+page, slices.Concat([]byte{0xe8, 2, 0, 0, 0, 0xeb, 0xf9}, body, []byte{0xc3}))
		g.rip, g.r[isa.RBX], g.r[isa.RSP] = lockCode+page, rbx, upperStack+page
	})
	for range 10 {
		p.run(steps / 10)
	}
}

var incrementAtRBX = []byte{0x48, 0xff, 0x03} // inc qword [rbx]

// Each change of the page tables reaches pages that are mapped at that moment.
func TestMappedKernelFollowsTables(t *testing.T) {
	p, r := newMappedKernel(t, 0, nil), rand.New(rand.NewPCG(1, 2))
	p.runKernelLoop([]byte{
		0x48, 0x03, 0x13, // add rdx, [rbx]
		0x48, 0x89, 0xd9, 0x48, 0x33, 0x11, // mov rcx, rbx; xor rdx, [rcx]
		0x48, 0x89, 0xf1, 0x48, 0x33, 0x11, // mov rcx, rsi; xor rdx, [rcx]
		0x48, 0x89, 0x17, // mov [rdi], rdx
	}, upperData, 0)
	k := &p.b.sys.engine.kernel
	for range 3000 {
		same, loads, stores := r.Uint64(), upperData+page*r.Uint64N(3), upperData+page*r.Uint64N(3)
		disturb := r.IntN(4) == 0
		p.both(func(g *fexGuest) {
			if disturb {
				disturbKernel(g, rand.New(rand.NewPCG(same, 1)))
			}
			g.rip, g.r[isa.RSP] = lockCode+page, upperStack+page
			g.r[isa.RBX], g.r[isa.RSI], g.r[isa.RDI] = loads, loads, stores
			if same%16 == 0 { // another zone, in which nothing is mapped
				g.r[isa.RSI] = loads - 1<<32
			}
		})
		p.run(30)
		k.credit = kernelCredit
		clear(k.faults)
	}
}

// Mapped pages fault only once. An instruction that can never use one goes back to the TLB.
func TestMappedKernelSettles(t *testing.T) {
	for _, rbx := range [...]uint64{upperData + 2*page, lockData + 2*page} {
		p := newMappedKernel(t, 0, nil)
		p.runKernelLoop(incrementAtRBX, rbx, 100_000)
		k, faults := &p.b.sys.engine.kernel, p.b.sys.Stats().Translated.Exits[core.Fault]
		if excluded := len(k.excluded) > 0; !k.on || k.pages.Empty() || faults > 20 || excluded != (rbx == lockData+2*page) {
			t.Errorf("at %#x: mapped %v, %d faults, excluded %v", rbx, k.on, faults, k.excluded)
		}
	}
}

// The kernel returns to the software TLB when its pages are taken away faster than mapping them pays.
func TestMappedKernelFallsBack(t *testing.T) {
	p := newMappedKernel(t, 0, nil)
	p.runKernelLoop(incrementAtRBX, upperData+2*page, 1000)
	k := &p.b.sys.engine.kernel
	k.credit = 20 * p.b.sys.engine.direct.Prices().Map
	for range 100 {
		p.both(func(g *fexGuest) { g.sys.RAM.Choose(64, 0) })
		p.run(100)
	}
	if k.on || !k.pages.Empty() || p.b.sys.engine.kernel.isDue(p.b.sys.engine.traceSteps()) {
		t.Errorf("mapped %v, with a credit of %d", k.on, k.credit)
	}
}

// No address leads out of the guest: not a host address, nor one that differs from a mapped page only in its
// upper bits, nor a displacement from the edge of a zone.
func TestMappedKernelStaysInside(t *testing.T) {
	p := newMappedKernel(t, 0, nil)
	p.runKernelLoop(incrementAtRBX, upperData+2*page, 1000)
	host := uint64(p.b.sys.RAM.Ptr().Address())
	offsets := p.b.sys.engine.kernel.pages.Table()
	table, lastOffset := uint64(lowAddress(offsets)), binary.LittleEndian.Uint64(offsets[len(offsets)-8:])
	const lowBits = 1<<48 - 1
	for _, rbx := range [...]uint64{
		host, host - lastOffset, host | ^uint64(lowBits), table, (upperData + 2*page) & lowBits, (upperData + 2*page) &^ (1 << 55), 0, ^uint64(0) - 3, 0xffff_ffff_0000_0000,
	} {
		for _, body := range [...][]byte{
			incrementAtRBX,
			{0x48, 0x89, 0xe1, 0x48, 0x8b, 0x01, 0x48, 0x89, 0xd9, 0x48, 0xff, 0x01}, // mov rcx, rsp; mov rax, [rcx]; mov rcx, rbx; inc qword [rcx]
			// mov rcx, rsp; loads by RCX, RSP and RCX, so that RCX's zone is saved; mov rcx, rbx; inc qword [rcx]
			{0x48, 0x89, 0xe1, 0x48, 0x8b, 0x01, 0x48, 0x8b, 0x04, 0x24, 0x48, 0x8b, 0x01, 0x48, 0x89, 0xd9, 0x48, 0xff, 0x01},
			absolute(0x48, 0x8b, 0x83)(1 << 20),              // mov rax, [rbx+1M]
			absolute(0x48, 0x89, 0x83)(1<<32 - 1<<20),        // mov [rbx-1M], rax
			absolute(0x48, 0x8b, 0x83)(1<<31 - 1),            // mov rax, [rbx+2G-1]
			{0x48, 0x87, 0xdc, 0x50, 0x58, 0x48, 0x87, 0xdc}, // xchg rsp, rbx; push rax; pop rax; xchg rsp, rbx
		} {
			clear(p.b.sys.engine.kernel.excluded)
			p.runKernelLoop(body, upperData+2*page, 100) // translates it
			clear(p.b.sys.engine.kernel.faults)
			p.both(func(g *fexGuest) { g.rip, g.r[isa.RBX], g.r[isa.RSP] = lockCode+page, rbx, upperStack+page })
			p.run(60)
		}
	}
}
