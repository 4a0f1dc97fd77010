// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"cmp"
	"slices"

	"tandem/internal/machine/jit/amd64"
)

// Space is a program's address space as the host has mapped it.
type Space struct {
	// Cost is the work that Go and the host kernel have done for the Space, in steps: see budget.go. The
	// owner of the Space reads and resets it.
	Cost int64

	cache    *Cache
	program  Program
	reserved uintptr // the address range reserved for the frame
	frame    *frameMemory
	zones    []zone // ordered by host address
	shadow
	mappings int
	refused  bool   // the host has refused a request
	lastRun  uint64 // the Cache's clock when the program last ran
}

// Program gives a Space access to the code and the page tables of its program.
type Program interface {
	// Code returns the page of code at an address with its bytes, or nil if the interpreter must fetch from
	// there. It may set accessed bits, because the vCPU is about to fetch from that address.
	Code(va uint64) (*Page, []byte)
	// SelectTable prepares Translate to answer for the 2 MiB that contain an address. Neither method changes guest
	// state. From then on the Space's Suspect is called whenever an answer may have changed.
	SelectTable(va uint64)
	Translate(va uint64) Mapping
	// Closed is called when the Space is closed.
	Closed()
}

// zone is a host address range for 4 GiB of a program's addresses. It has a guard region on each side,
// because a displacement may take an access from its base register's zone into the next one.
type zone address

const (
	userTop   = 1 << 47 // the end of the user addresses
	zoneShift = 32
	numZones  = userTop >> zoneShift
	guardSize = 2 << 30
	zoneSize  = 1<<zoneShift + 2*guardSize
)

// noZone is the offset of a zone that has no host addresses yet. Adding it gives a non-canonical address,
// which faults, and handleFault can read the zone's number from it.
func noZone(n uint64) uint64 { return 1<<63 | n<<48 | 1<<40 }

// Open returns a new Space, or nil if the host has no room for it.
func (c *Cache) Open(p Program) *Space {
	if len(c.spaces)+len(c.closed) == maxSpaces {
		c.makeRoom()
		return nil
	}
	s := &Space{cache: c, program: p, lastRun: c.clock, shadow: shadow{byAddress: map[uint64]*block{}}}
	if s.reserved = c.mmu.Reserve(pageSize + frameSize + 8<<(64-zoneShift)); s.reserved == 0 {
		return nil
	}
	b := c.mmu.Provide(s.reserved+pageSize, frameSize)
	if b == nil {
		c.mmu.Free(s.reserved)
		return nil
	}
	s.frame = overlay[frameMemory](b)
	s.frame.prepare(c.address(c.thunks.bottom))
	s.UnbindAll()
	s.countMappings(3)
	c.spaces = append(c.spaces, s)
	return s
}

func (f *frameMemory) prepare(bottom uint64) {
	for n := range f.zones {
		f.zones[n] = noZone(uint64(n))
	}
	for i := range returnSearchDepth {
		f.calls[maxCalls-1-i].code = bottom
	}
	f.goMXCSR, f.defined = 0x1f80, definedByCount
	f.vectorTemps.Init()
}

// zone returns the offset of the zone that contains an address, and creates the zone if necessary.
func (s *Space) zone(va uint64) (offset uint64, ok bool) {
	if va >= userTop {
		return 0, false
	}
	n := va >> zoneShift
	if s.frame.zones[n] != noZone(n) {
		return s.frame.zones[n], true
	}
	if !s.hasRoom() {
		return 0, false
	}
	z := zone{uint64(s.cache.mmu.Reserve(zoneSize)), n<<zoneShift - guardSize}
	if s.refused = z.host == 0; s.refused {
		return 0, false
	}
	s.zones = slices.Insert(s.zones, s.zonesUpTo(z.host), z)
	s.cache.zones++
	s.countMappings(1)
	s.charge(s.cache.Prices().Map)
	s.frame.zones[n] = z.host - z.va
	return z.host - z.va, true
}

// zonesUpTo counts the zones that start at or before a host address.
func (s *Space) zonesUpTo(host uint64) int {
	n, _ := slices.BinarySearchFunc(s.zones, host+1, func(z zone, host uint64) int { return cmp.Compare(z.host, host) })
	return n
}

// handleFault finds out whether an instruction faulted for a missing page or a missing zone.
func (s *Space) handleFault() {
	f := s.frame
	s.charge(s.cache.Prices().Fault)
	if n := s.zonesUpTo(f.address); n > 0 && f.address-s.zones[n-1].host < zoneSize {
		z, host := s.zones[n-1], f.address&^(pageSize-1)
		s.faulted = address{host, z.va + host - z.host}
		return
	}
	for _, r := range [...]amd64.Reg{t0, t1} {
		if n := f.host[r] >> 48; n >= numZones {
			s.zone((n - numZones) << zoneShift)
		}
	}
}

// forgetCalls empties the host's call stack, so that returns look up their code.
func (s *Space) forgetCalls() {
	s.frame.host[amd64.RSP] = addressOf(&s.frame.calls[maxCalls-returnSearchDepth])
}
