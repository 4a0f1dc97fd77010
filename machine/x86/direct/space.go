// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"cmp"
	"slices"

	"tandem/machine/jit/amd64"
)

// Space is the host's likeness of a program's address space.
type Space struct {
	// Cost adds up what Go and the host have done for it, in steps that had better be run by package jit. It is the owner's to clear.
	Cost int64

	cache    *Cache
	program  Program
	reserved uintptr // for the frame
	frame    *frameOf
	zones    []zone // in the order of the host's addresses
	mirror
	pieces  int
	refused bool   // the host has not done what was asked of it
	ran     uint64 // last, by the Cache's clock
}

// Program is whose address space it is.
type Program interface {
	// Code returns the page of code at an address with its bytes, or nil if the interpreter must fetch from there. That is what the
	// processor does next.
	Code(va uint64) (*Page, []byte)
	// Table has Data answer for the 2 MiB around an address. Neither changes anything. From then on the Space is told when to doubt an answer.
	Table(va uint64)
	Data(va uint64) Mapping
	// Closed hears that the Space is no more.
	Closed()
}

// zone is where the host has 4 GiB of a program's addresses, and a fringe on either side: an access may begin in one zone, and be displaced
// into the next.
type zone struct{ host, va uint64 }

const (
	top       = 1 << 47 // of the addresses of programs
	zoneShift = 32
	numZones  = top >> zoneShift
	fringe    = 2 << 30
	zoneSize  = 1<<zoneShift + 2*fringe
)

// noZone is the distance of a zone that the host does not have. It makes an address that no host has, and leaves the zone's number in it.
func noZone(n uint64) uint64 { return 1<<63 | n<<48 | 1<<40 }

// Open returns a new Space, or nil if the host has no room for it.
func (c *Cache) Open(p Program) *Space {
	if len(c.spaces)+len(c.closed) == maxSpaces {
		c.makeRoom()
		return nil
	}
	s := &Space{cache: c, program: p, ran: c.clock, mirror: mirror{byAddress: map[uint64]*block{}}}
	if s.reserved = c.mmu.Reserve(pageSize + frameSize + 8<<(64-zoneShift)); s.reserved == 0 {
		return nil
	}
	b := c.mmu.Provide(s.reserved+pageSize, frameSize)
	if b == nil {
		c.mmu.Free(s.reserved)
		return nil
	}
	s.frame = overlay[frameOf](b)
	s.frame.prepare(c.address(c.thunks.bottom))
	s.UnbindAll()
	s.count(3)
	c.spaces = append(c.spaces, s)
	return s
}

func (f *frameOf) prepare(bottom uint64) {
	for n := range f.zones {
		f.zones[n] = noZone(uint64(n))
	}
	for i := range deepest {
		f.calls[maxCalls-1-i].code = bottom
	}
	f.goMXCSR, f.defined = 0x1f80, definedByCount
}

// zone returns the distance of that of an address, a new one if need be.
func (s *Space) zone(va uint64) (distance uint64, ok bool) {
	if va >= top {
		return 0, false
	}
	n := va >> zoneShift
	if s.frame.zones[n] != noZone(n) {
		return s.frame.zones[n], true
	}
	if !s.hasRoom() {
		return 0, false
	}
	z := zone{uint64(s.cache.mmu.Reserve(zoneSize)), n<<zoneShift - fringe}
	if s.refused = z.host == 0; s.refused {
		return 0, false
	}
	s.zones = slices.Insert(s.zones, s.zonesUpTo(z.host), z)
	s.cache.zones++
	s.count(1)
	s.charge(mapCost)
	s.frame.zones[n] = z.host - z.va
	return z.host - z.va, true
}

// zonesUpTo counts those that begin at an address of the host, or before.
func (s *Space) zonesUpTo(host uint64) int {
	n, _ := slices.BinarySearchFunc(s.zones, host+1, func(z zone, host uint64) int { return cmp.Compare(z.host, host) })
	return n
}

// missed finds out what an instruction has faulted for: a page, or a zone.
func (s *Space) missed() {
	f := s.frame
	s.charge(faultCost)
	if n := s.zonesUpTo(f.address); n > 0 && f.address-s.zones[n-1].host < zoneSize {
		z, host := s.zones[n-1], f.address&^(pageSize-1)
		s.wanted = zone{host, z.va + host - z.host}
		return
	}
	for _, r := range [...]amd64.Reg{t0, t1} {
		if n := f.host[r] >> 48; n >= numZones {
			s.zone((n - numZones) << zoneShift)
		}
	}
}

// forgetCalls has returns look for their code.
func (s *Space) forgetCalls() {
	s.frame.host[amd64.RSP] = addressOf(&s.frame.calls[maxCalls-deepest])
}
