// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"cmp"
	"slices"
)

// The host has only so many mappings and addresses, and the machine must look at the world every few milliseconds, whatever its guest does.

const (
	maxZones  = 4096 // of a machine: a quarter of the host's addresses
	maxSpaces = 128
)

// What things cost, in steps: one gains about half a nanosecond here.
const (
	reviewCost = 8 // of a page
	instCost   = 500
	exitCost   = 500
	faultCost  = 6_000
	mapCost    = 10_000
	unmapCost  = 3_000     // of each piece
	shareCost  = 1_000_000 // of the first mapping in 2 MiB of RAM

	maxBusy = 6_000_000
)

// charge notes what a program has cost.
func (s *Space) charge(cost int64) {
	s.Cost += cost
	s.cache.busy += cost
}

// Busy reports whether Go and the host have worked so long since Rest that the interpreter had better go on.
func (c *Cache) Busy() bool { return c.busy > maxBusy }

// Rest is called between two runs of a processor, with the machine's step.
func (c *Cache) Rest(step uint64) {
	c.clock = step
	c.tidy()
	c.busy = 0
}

// Close ends a Space. The host gets back bit by bit what it has: all at once might take a second.
func (s *Space) Close() {
	c := s.cache
	c.spaces = slices.DeleteFunc(c.spaces, func(other *Space) bool { return other == s })
	c.closed = append(c.closed, s)
	s.program.Closed()
}

// tidy gives back a bit, and reports whether there was any.
func (c *Cache) tidy() bool {
	if len(c.closed) == 0 {
		return false
	}
	switch s := c.closed[0]; {
	case len(s.blocks) > 0:
		if b := s.blocks[0]; c.mmu.Unmap(uintptr(b.host), blockSize) {
			s.count(-b.breaks(0, blockPages))
		}
		s.blocks = s.blocks[1:]
	case len(s.zones) > 0:
		c.mmu.Free(uintptr(s.zones[0].host))
		s.zones = s.zones[1:]
		c.zones--
	default:
		c.mmu.Free(s.reserved)
		s.count(-s.pieces)
		c.closed = slices.Delete(c.closed, 0, 1)
	}
	return true
}

// makeRoom tidies, or closes the Space that has rested longest if that has for a while: those at work would only push each other out. It reports
// whether it did either.
func (c *Cache) makeRoom() bool {
	const while = 1 << 30 // steps: a second or so
	if c.tidy() {
		return true
	}
	s := slices.MinFunc(c.spaces, func(a, b *Space) int { return cmp.Compare(a.ran, b.ran) })
	if c.clock-s.ran < while {
		return false
	}
	s.Close()
	return true
}

// count notes that the Space has more pieces, or fewer.
func (s *Space) count(pieces int) {
	s.pieces += pieces
	s.cache.pieces += pieces
}

// hasRoom reports whether the Space may ask the host for more, at the expense of others if need be.
func (s *Space) hasRoom() bool {
	for c := s.cache; !s.refused && (c.pieces >= c.mmu.Pieces() || c.zones >= maxZones); {
		s.refused = !c.makeRoom()
	}
	return !s.refused
}
