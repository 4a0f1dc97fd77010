// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"encoding/binary"

	"tandem/internal/machine/core"
	"tandem/internal/machine/x86/emit"
)

// Cache holds a machine's translations, which all its Spaces share. It is filled from start to end, and then
// flushed as a whole.
type Cache struct {
	// Observe is called for each new piece of code, unless it is nil.
	Observe func(core.Piece)

	mmu    core.MMU
	stats  *core.Translated // shared with package jit
	rw     []byte
	rx     uintptr
	used   int32
	thunks thunks
	tr     translator

	pages       []*Page // by number, starting at 1
	sites       sites
	assignments assignments
	jumps       *jumpTables
	targets     int // the number of entries in jumps.all

	spaces   []*Space
	closed   []*Space
	mappings int             // the host mappings that all Spaces use
	zones    int             // the zones that all Spaces use
	clock    uint64          // the step of the last BeginRun
	busy     int64           // the costs since the last BeginRun
	touched  map[uint64]bool // the 2 MiB parts of RAM that have ever been mapped
	stale    bool            // Flush was called
	trapping bool            // the translations allow unmasked floating-point exceptions: see exceptions.go
}

const (
	maxPages    = 1 << 15
	targetBits  = 17
	numTargets  = 1 << targetBits
	maxRunBytes = 768 * maxInsts // more than a run of the longest instructions takes, the synthesized ones
)

// New returns an empty Cache that counts what it does in stats.
func New(mmu core.MMU, host emit.Host, stats *core.Translated) *Cache {
	c := &Cache{mmu: mmu, stats: stats, jumps: overlay[jumpTables](mmu.Low()), pages: make([]*Page, 1), touched: map[uint64]bool{}}
	c.rw, c.rx = mmu.Code()
	c.tr.cache, c.tr.Host, c.tr.RW, c.tr.RX = c, host, c.rw, c.rx
	mxcsr := at(mxcsrAt)
	c.tr.KnownMXCSR = &mxcsr
	c.begin().writeThunks()
	c.finish(core.Piece{})
	c.empty()
	return c
}

// Used returns how many bytes hold code, and Size how many bytes the cache has.
func (c *Cache) Used() int { return int(c.used) }
func (c *Cache) Size() int { return len(c.rw) }

// Thunks describes the routines that all translations share.
func (c *Cache) Thunks() core.Piece {
	return core.Piece{At: c.rx, Size: int(c.thunks.end), Thunk: "enter, leave and find direct code"}
}

// List passes to f a listing of every run that is translated from now on.
func (c *Cache) List(f func(*emit.Listing)) { c.tr.OnListing = f }

// Flush makes the Cache drop all translations before it is used again, and returns the memory that held them.
func (c *Cache) Flush() (unused []byte) {
	c.stale = true
	return c.rw[c.thunks.end:]
}

// full reports whether the next run, or the pages and jump targets that it adds, might not fit.
func (c *Cache) full() bool {
	return int(c.used) > len(c.rw)-maxRunBytes || len(c.pages) > maxPages-4 || c.targets > numTargets*3/4 || c.assignments.full()
}

func (c *Cache) empty() {
	for _, s := range c.spaces {
		s.UnbindAll()
	}
	for _, p := range c.pages[1:] {
		*p = Page{checked: p.checked}
	}
	c.used, c.pages, c.targets, c.stale = c.thunks.end, c.pages[:1], 0, false
	clear(c.jumps.all[:])
	for i := range c.jumps.first {
		c.jumps.first[i] = c.address(c.thunks.search)
	}
	c.assignments.reset()
	c.sites.reset()
	c.sites.add(site{kind: indirect, state: callState}) // covers the thunks
}

// begin returns the translator, ready to write at the end of the used part. finish keeps what it wrote.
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

// address returns the executable address of a place in the Cache.
func (c *Cache) address(place int32) uint64 { return uint64(c.rx) + uint64(place) }

// patchJump redirects the jump that ends at the place end.
func (c *Cache) patchJump(end, to int32) { binary.LittleEndian.PutUint32(c.rw[end-4:], uint32(to-end)) }

// addTarget enters the code for an offset of a page into the table that the search thunk reads.
func (c *Cache) addTarget(p *Page, off, code int32) {
	key := uint32(p.number)<<pageShift | uint32(off)
	i := key * golden >> (32 - targetBits)
	for c.jumps.all[i].key != 0 && c.jumps.all[i].key != key {
		i = (i + 1) % numTargets
	}
	c.jumps.all[i].key, c.jumps.all[i].at = key, uint32(code)
	c.targets++
}

// golden is the multiplier of Fibonacci hashing.
const golden = 0x61c8_8647
