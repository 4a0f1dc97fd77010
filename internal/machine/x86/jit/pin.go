// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"slices"

	"tandem/internal/machine/core"
	"tandem/internal/machine/jit/amd64"
)

// # Why do only a kernel's traces follow calls across pages?
//
// A trace that contains several pages is valid only while all of them are where they were. A program's libraries lie
// elsewhere in each process, so it would have to check that on each entry. A kernel's code has one address everywhere,
// and one check when its page tables change serves all traces. The path is recorded, and not taken from each branch's
// last direction, because a small function takes different paths for different callers.

// An ordinary trace stays within one page, because each process may have that page elsewhere. A kernel's code
// has the same addresses in all processes, so its pages can be pinned: the caller promises to call Unpin before
// a page changes or moves. A pinned trace (path.go) may contain code of any pinned pages, and jumps to other
// traces without a guard.
//
// Other code may hold the address of a trace that has become invalid. So such a trace is retired rather than
// removed: its first instruction becomes a jump to its successor, or to an exit while there is none.

// Pinnable reports whether a page may be pinned. It must be in the last 2 GiB, so that its addresses fit in an
// immediate, and must not be the very last page, after which addresses wrap around.
func Pinnable(va uint64) bool { return int64(va) == int64(int32(va)) && int64(va) < -pageSize }

// Pin is the address of a page that is pinned, or that pinned code jumps to.
type Pin struct {
	va       uint64
	bytes    []byte   // nil while the page is not pinned
	excluded []uint16 // as in Mapped
	traces   [2]Page  // without and with vector instructions
	users    []user   // the traces that contain code of this page
}

// maxPins is how many Pins make a Cache full. Linux needs a few thousand.
const maxPins = 1 << 15

// user is a trace that contains code of a pinned page.
type user struct {
	page     *Page  // where it starts
	off      uint16 // with the mark windowless, if it has that
	at, exit int32  // the offsets in the Cache of its code, and of an exit before its first instruction
	lines    uint64 // a bit for each 64 bytes of the pinned page in which one of its instructions starts
}

const allLines = ^uint64(0)

func lineOf(off uint16) uint64 { return 1 << (off / (pageSize / 64)) }

// pinAt returns the Pin for the page of an address.
func (c *Cache) pinAt(va uint64) *Pin {
	va &^= pageSize - 1
	p := c.pins[va]
	if p == nil {
		p = &Pin{va: va, traces: [2]Page{{cache: c}, {cache: c}}}
		c.pins[va] = p
	}
	return p
}

// Pin says which bytes are at a pinnable address, until Unpin or Reset. excluded is as in Mapped.
func (c *Cache) Pin(va uint64, bytes []byte, excluded []uint16) *Pin {
	p := c.pinAt(va)
	p.bytes, p.excluded = bytes, excluded
	return p
}

// Traces returns the traces that start in the page.
func (p *Pin) Traces(vectors bool) *Page { return &p.traces[index(vectors)] }

// Unpin retires all traces that contain code of a page.
func (c *Cache) Unpin(va uint64) {
	p := c.pinAt(va)
	p.bytes = nil
	c.retireUsers(p, allLines)
}

// Exclude retires the traces that contain the instruction at an address, which has been added to excluded.
func (c *Cache) Exclude(va uint64, excluded []uint16) {
	p := c.pinAt(va)
	p.excluded = excluded
	c.retireUsers(p, lineOf(uint16(va%pageSize)))
}

// IsRetired reports whether the trace at an address of the Cache has been retired.
func (c *Cache) IsRetired(code uintptr) bool { return c.rw[code-c.base] == byte(amd64.JMP32) }

// retireUsers retires the traces that have instructions in some lines of a page.
func (c *Cache) retireUsers(p *Pin, lines uint64) {
	p.users = slices.DeleteFunc(p.users, func(u user) bool {
		if u.lines&lines != 0 && !c.IsRetired(c.base+uintptr(u.at)) {
			c.retire(u)
		}
		return u.lines&lines != 0
	})
}

// retire retires a trace. An optimized loop that has replaced it goes too, because that jumps back to it.
func (c *Cache) retire(u user) {
	h := u.page.find(u.off)
	current := h.at
	h.at, h.tried = 0, false
	for _, at := range slices.Compact([]int32{u.at, current}) {
		if at != 0 {
			c.rw[at] = byte(amd64.JMP32)
			c.tr.patchJump(int(at+1), int(u.exit))
			u.page.link(u.off, at+1)
			c.Retired++
		}
	}
}

// addRetiredExit adds the stub that the trace, which starts here, jumps to once it is retired. That of a
// windowless trace asks for another such trace, because the ordinary one would only lead back here.
func (t *translator) addRetiredExit(isWindowless bool) {
	x := t.addColdStub((*translator).retiredStub)
	x.from, x.back = 0, int32(t.Here())
	x.exit = Exit{Reason: core.AtOffset, Off: int32(t.va) + int32(t.insts[0].Off), Window: isWindowless}
}

func (t *translator) retiredStub(x *stub) {
	t.retiredExit = x.start
	t.callThunk(t.thunks.exit)
	t.writeExitRecord(x.exit, int(x.back+1))
}

// addUser records which pinned pages the latest trace contains. It starts at an offset of a page.
func (c *Cache) addUser(page *Page, off uint16) {
	t := &c.tr
	u := user{page: page, off: off, at: int32(c.last[0]), exit: t.retiredExit}
	p := c.pinAt(t.va)
	for i := range t.iteration {
		if t.pinned {
			p = t.pins[i]
		}
		if n := len(p.users); n == 0 || p.users[n-1].at != u.at {
			p.users = append(p.users, u)
		}
		p.users[len(p.users)-1].lines |= lineOf(t.insts[i].Off)
	}
}
