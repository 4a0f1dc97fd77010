// SPDX-License-Identifier: Apache-2.0

package tlb

import (
	"testing"

	"tandem/internal/machine/mem"
)

const (
	dataPage  = 20
	directMap = 0xffff_8880_0000_0000
)

// fillStores lets the present context store to a page of RAM.
func (p *process) fillStores(vpage uint64, page mem.PFN) {
	p.ram.Touch(uint64(page)<<mem.PageShift, 1)
	p.set.Walked(&Path{}, vpage)
	p.set.FillStores(vpage, uint64(page)<<mem.PageShift)
}

// A page that passes from process to process costs the kernel no other write entry.
func TestPagePassesOn(t *testing.T) {
	p := newProcess()
	p.enterKernel()
	kernel := p.set.present
	p.fillStores(directMap, dataPage)
	p.fillStores(directMap+mem.PageSize, dataPage+1)
	p.set.Use(p.user)
	for n := range uint64(5) {
		p.set.present.Clear()
		p.fillStores(n<<20, dataPage)
	}
	p.DropStores(dataPage)
	has := func(c *slot[*testCode], vpage uint64) bool { return c.Write[WriteIndex(vpage)].Tag == vpage }
	if has(kernel, directMap) || has(p.set.present, 4<<20) || !has(kernel, directMap+mem.PageSize) {
		t.Error("an entry of the page is left, or that of another page is gone")
	}
}

// testMirror is a Mirror and a KernelMirror that counts how often it has lost everything.
type testMirror struct{ cleared int }

func (*testMirror) Suspect(uint64)            {}
func (m *testMirror) SuspectAll()             { m.cleared++ }
func (*testMirror) HasStore(_, _ uint64) bool { return true }
func (*testMirror) Drop(uint64)               {}
func (*testMirror) DropStores(mem.PFN)        {}
func (m *testMirror) Clear()                  { m.cleared++ }
func (*testMirror) Empty() bool               { return false }

// A page's third address does not hide its second one, wherever a context keeps that.
func TestThirdAddress(t *testing.T) {
	const second = 2 << 20
	for name, keep := range map[string]func(*process) (kept func() bool){
		"first place": func(p *process) func() bool {
			p.fillStores(second, dataPage)
			return func() bool { return p.set.present.Write[WriteIndex(second)].Tag == second }
		},
		"second place": func(p *process) func() bool {
			p.fillStores(second, dataPage)
			p.fillStores(second+WriteEntries<<mem.PageShift, dataPage+1)
			return func() bool { return p.set.present.WriteSecond[SecondIndex(second)].Tag == second }
		},
		"table": func(p *process) func() bool {
			p.noteWalk(dataPage, Regular, 1, false, 0, p.user.Root)
			p.fillStores(directMap+mem.PageSize, dataPage)
			p.fillStores(second, dataPage)
			return func() bool { return p.set.present.HasTable(second) }
		},
		"mirror": func(p *process) func() bool {
			m := new(testMirror)
			p.set.present.Mirror = m
			p.set.MirrorStores(second, dataPage<<mem.PageShift)
			return func() bool { return m.cleared == 0 }
		},
	} {
		p := newProcess()
		p.fillStores(directMap, dataPage)
		kept := keep(p)
		p.fillStores(second+2*mem.PageSize, dataPage)
		before := kept()
		if p.DropStores(dataPage); !before || kept() {
			t.Errorf("%s: it is there before: %v, and after: %v", name, before, kept())
		}
	}
}

// Overwriting a root table empties the KernelMirror only if that is used with the table.
func TestOverwrittenRoot(t *testing.T) {
	for mirrored, lost := range map[uint64]bool{rootPage: true, dataPage: false} {
		p, m := newProcess(), new(testMirror)
		p.ram.Write((rootPage+1)<<mem.PageShift-8, []byte{valid})
		p.fillPages(1)
		p.Kernel, p.mirrored = m, mirrored<<mem.PageShift
		if p.ram.Write(rootPage<<mem.PageShift, make([]byte, mem.PageSize)); m.cleared > 0 != lost {
			t.Errorf("with the root in page %d, the mirror was emptied %d times", mirrored, m.cleared)
		}
	}
}

// The jumps to a page of code are found at all its addresses in all contexts, and ended processes leave no records in it.
func TestJumpsToPage(t *testing.T) {
	p, page := newProcess(), new(testCode)
	jump := func(vpage, from uint64) {
		p.set.present.Jumps.place = func(va uint64) int { return int(va >> mem.PageShift) }
		p.set.Walked(&Path{}, vpage)
		p.set.FillCode(vpage, page)
		p.set.present.AddJump(from+testTarget, 1, page, 0)
	}
	for n := range uint64(20) {
		jump((10+n)<<20, (10+n)<<20)
		p.set.present.Clear()
	}
	const straddler = 1<<20 - mem.PageSize
	jump(1<<20, straddler)
	jump(2<<20, 2<<20)
	jump(3<<20, 3<<20)
	p.enterKernel()
	jump(3<<20, 3<<20)
	if len(page.jumped) > 4 {
		t.Errorf("the page has %d records", len(page.jumped))
	}
	p.DropJumpsTo(page)
	for _, c := range p.set.slots {
		for _, vpage := range []uint64{straddler, 2 << 20, 3 << 20} {
			if c.Jumps.Find(vpage+testTarget, 0) != 0 {
				t.Errorf("context %d still jumps to %#x", c.number, vpage)
			}
		}
	}
}
