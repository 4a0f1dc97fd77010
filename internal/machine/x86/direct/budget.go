// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"cmp"
	"slices"
)

// Two budgets limit what a guest can cost. The host has a limited number of mappings and addresses, and the
// machine must poll for I/O every few milliseconds, whatever its guest does.

const (
	maxZones  = 4096 // per machine: a quarter of the host's address space
	maxSpaces = 128
)

// Costs, in steps. A step that runs here instead of in package jit saves about half a nanosecond.
const (
	revalidateCost = 8 // per page
	instCost       = 500
	exitCost       = 500
	firstTouchCost = 1_000_000 // for the first mapping in each 2 MiB of RAM

	maxBusy = 6_000_000
)

// Prices are the costs of the host's work, in steps.
type Prices struct {
	Fault, Map int64
	Unmap      int64 // for each host mapping that goes away
}

// Prices derives them from the one that the host measures. The others rise and fall with it.
func (c *Cache) Prices() Prices {
	steps := 2 * c.mmu.Price()
	return Prices{Fault: steps * 6 / 10, Map: steps, Unmap: steps * 3 / 10}
}

// charge adds a cost to the program's account and to that of the current run of the vCPU.
func (s *Space) charge(cost int64) {
	s.Cost += cost
	s.cache.busy += cost
}

// Busy reports whether Go and the host kernel have worked so long since BeginRun that the interpreter should
// execute the rest of the run.
func (c *Cache) Busy() bool { return c.busy > maxBusy }

// BeginRun is called before each run of a vCPU, with the machine's step.
func (c *Cache) BeginRun(step uint64) {
	c.clock = step
	c.releaseSome()
	c.busy = 0
}

// Close ends a Space. Its mappings go back to the host a few at a time, because releasing all at once might
// take a second.
func (s *Space) Close() {
	c := s.cache
	c.spaces = slices.DeleteFunc(c.spaces, func(other *Space) bool { return other == s })
	c.closed = append(c.closed, s)
	s.program.Closed()
}

// releaseSome releases one block, zone or frame of a closed Space, and reports whether there was any.
func (c *Cache) releaseSome() bool {
	if len(c.closed) == 0 {
		return false
	}
	switch s := c.closed[0]; {
	case len(s.blocks) > 0:
		if b := s.blocks[0]; c.mmu.Unmap(uintptr(b.host), blockSize) {
			s.countMappings(-b.boundaries(0, blockPages))
		}
		s.blocks = s.blocks[1:]
	case len(s.zones) > 0:
		c.mmu.Free(uintptr(s.zones[0].host))
		s.zones = s.zones[1:]
		c.zones--
	default:
		c.mmu.Free(s.reserved)
		s.countMappings(-s.mappings)
		c.closed = slices.Delete(c.closed, 0, 1)
	}
	return true
}

// makeRoom releases something of a closed Space, or closes the Space that has been idle longest, and reports
// whether it did either. It closes no Space that ran recently, because busy programs would only evict each
// other.
func (c *Cache) makeRoom() bool {
	const while = 1 << 30 // steps: about a second
	if c.releaseSome() {
		return true
	}
	s := slices.MinFunc(c.spaces, func(a, b *Space) int { return cmp.Compare(a.lastRun, b.lastRun) })
	if c.clock-s.lastRun < while {
		return false
	}
	s.Close()
	return true
}

// SetAside leaves a number of the host's mappings to others.
func (c *Cache) SetAside(n int) { c.mappings += n }

// countMappings records that the number of the Space's host mappings has changed.
func (s *Space) countMappings(delta int) {
	s.mappings += delta
	s.cache.mappings += delta
}

// hasRoom reports whether the Space may ask the host for more mappings. It evicts other Spaces if necessary.
func (s *Space) hasRoom() bool {
	for c := s.cache; !s.refused && (c.mappings >= c.mmu.Pieces() || c.zones >= maxZones); {
		s.refused = !c.makeRoom()
	}
	return !s.refused
}
