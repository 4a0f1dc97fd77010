// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"encoding/binary"

	"tandem/machine/core"
	"tandem/machine/x86/emit"
)

// Cache has the translations of a machine, which all its Spaces share. It is filled from one end to the other, and then emptied as a whole.
type Cache struct {
	// Observe hears of code as it is made, unless it is nil.
	Observe func(core.Piece)

	mmu    core.MMU
	stats  *core.Translated // shared with package jit
	rw     []byte
	rx     uintptr
	used   int32
	thunks thunks
	tr     translator

	pages    []*Page // by number, from 1 on
	sites    sites
	seatings seatings
	lookups  *lookups
	targets  int // in them

	spaces []*Space
	closed []*Space
	pieces int             // that these have of the MMU
	zones  int             // likewise
	clock  uint64          // the step of the last Rest
	busy   int64           // the costs since then
	shared map[uint64]bool // the parts of RAM that have been mapped
	stale  bool            // see Renew
}

const (
	maxPages    = 1 << 15
	targetBits  = 17
	numTargets  = 1 << targetBits
	maxRunBytes = 768 * maxInsts // more than the longest instructions take, which are composed
)

// New returns an empty Cache that counts what it does in stats.
func New(mmu core.MMU, host emit.Host, stats *core.Translated) *Cache {
	c := &Cache{mmu: mmu, stats: stats, lookups: overlay[lookups](mmu.Low()), pages: make([]*Page, 1), shared: map[uint64]bool{}}
	c.rw, c.rx = mmu.Code()
	c.tr.cache, c.tr.Host, c.tr.RW, c.tr.RX = c, host, c.rw, c.rx
	c.begin().writeThunks()
	c.finish(core.Piece{})
	c.empty()
	return c
}

// Used is how many bytes hold code, Size how many there are.
func (c *Cache) Used() int { return int(c.used) }
func (c *Cache) Size() int { return len(c.rw) }

// Thunks is what all code shares.
func (c *Cache) Thunks() core.Piece {
	return core.Piece{At: c.rx, Size: int(c.thunks.end), Thunk: "enter, leave and find direct code"}
}

// List has f receive a listing of every run that is translated from now on.
func (c *Cache) List(f func(*emit.Listing)) { c.tr.OnListing = f }

// Renew has the Cache emptied before it is used again.
func (c *Cache) Renew() { c.stale = true }

// full reports whether the next run, with its pages, might not fit.
func (c *Cache) full() bool {
	return int(c.used) > len(c.rw)-maxRunBytes || len(c.pages) > maxPages-4 || c.targets > numTargets*3/4 || c.seatings.full()
}

func (c *Cache) empty() {
	for _, s := range c.spaces {
		s.UnbindAll()
	}
	for _, p := range c.pages[1:] {
		*p = Page{}
	}
	c.used, c.pages, c.targets, c.stale = c.thunks.end, c.pages[:1], 0, false
	clear(c.lookups.all[:])
	for i := range c.lookups.first {
		c.lookups.first[i] = c.address(c.thunks.search)
	}
	c.seatings.reset()
	c.sites.reset()
	c.sites.add(site{why: lookedFor, state: plain}) // of the thunks
}

// begin has the translator write where there is room, and finish keeps what it wrote.
func (c *Cache) begin() *translator {
	c.tr.Reset()
	c.tr.Code = c.rw[:c.used:len(c.rw)]
	return &c.tr
}

func (c *Cache) finish(p core.Piece) {
	p.At, p.Size = uintptr(c.address(c.used)), int(c.tr.here()-c.used)
	if err := c.tr.Finish(); err != nil {
		panic(err)
	}
	c.tr.FinishListing()
	if c.used = c.tr.here(); c.Observe != nil {
		c.Observe(p)
	}
}

// address is where a place of the Cache is executed.
func (c *Cache) address(place int32) uint64 { return uint64(c.rx) + uint64(place) }

// pointTo directs the jump that ends at a place to another.
func (c *Cache) pointTo(end, to int32) { binary.LittleEndian.PutUint32(c.rw[end-4:], uint32(to-end)) }

// addTarget has jumps that look for an offset of a page find code.
func (c *Cache) addTarget(p *Page, off, code int32) {
	key := uint32(p.number)<<pageShift | uint32(off)
	i := key * golden >> (32 - targetBits)
	for c.lookups.all[i].key != 0 && c.lookups.all[i].key != key {
		i = (i + 1) % numTargets
	}
	c.lookups.all[i].key, c.lookups.all[i].at = key, uint32(code)
	c.targets++
}

// golden scatters the numbers that are multiplied by it.
const golden = 0x61c8_8647
