// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"tandem/machine/core"
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
)

// Processor is what translated code reads and changes of one. It runs a 64-bit program that may use vectors and read the time, takes no exceptions of floating point,
// and has the direction flag clear.
type Processor struct {
	Regs    *[16]uint64
	Vectors *[16][4]uint64 // and behind them those of AVX-512, as jit.Layout says
	Shared  *emit.Shared   // for the x87 unit, and the time
	Aux     *uint64        // what RDTSCP says beside that
	Lend    func() bool    // puts the unit there, if translated code may have it
	Uppers  func() uint64

	RIP, FS uint64
	Flags   uint64 // the arithmetic ones
	MXCSR   uint32
	Control uint16 // of the x87 unit
	Left    uint64 // steps
}

// maxSteps bounds those between two visits of Go: see maxStride.
const maxSteps = 1 << 20

// Has reports whether there is code for an address of a page.
func (p *Page) Has(va uint64) bool { return p.has.has(int32(va % pageSize)) }

// Execute runs the program until fewer than Margin steps are left, the Cache is Busy, or it reports that the interpreter must execute the next
// one. A Space for which the host has no room is closed then.
func (s *Space) Execute(p *Processor) (interpret bool) {
	c := s.cache
	s.ran = c.clock
	var from *site
	for p.Left >= Margin && !interpret && !c.Busy() {
		l, ok := s.follow(from, p.RIP)
		if ok && from != nil && from.why == unlent {
			ok = p.Lend()
		}
		if interpret = !ok || !s.ready(p); interpret {
			s.charge(exitCost)
			break
		}
		from = s.run(p, l)
		if from.why <= repeated {
			s.missed()
		}
		interpret = from.why <= interpreted
	}
	if s.refused {
		s.Close()
	}
	return interpret
}

// ready sees to the memory that code will use, and reports whether it may run.
func (s *Space) ready(p *Processor) bool {
	f := s.frame
	stack, hasStack := s.zone(p.Regs[isa.RSP])
	local, hasLocal := s.zone(p.FS)
	f.gs, f.stack = stack, -(p.Regs[isa.RSP] >> zoneShift)
	f.fs, f.hostFS = p.FS, p.FS+local
	return s.update() && hasStack && hasLocal && !s.refused
}

// run enters code at a label, and returns the site at which it has left.
func (s *Space) run(p *Processor, l label) *site {
	c, f := s.cache, s.frame
	f.home = *p.Regs
	for guest, seat := range &c.seatings.all[l.seating] {
		if seat != atHome {
			f.host[seat] = p.Regs[guest]
		}
	}
	f.target, f.flags, f.mxcsr = c.address(l.at), emit.Pack(p.Flags), p.MXCSR
	f.vectors, f.upper, f.shared = addressOf(p.Vectors), p.Uppers(), addressOf(p.Shared)
	f.unlent, f.control = 1-p.Shared.X87Loaded, uint64(p.Control)
	given := min(p.Left, maxSteps) + stepsBias
	f.end, f.aux = p.Shared.End-p.Left+given, *p.Aux
	left := f.enter(uintptr(c.address(c.thunks.enter)), given+uint64(l.owed))

	x := c.sites.find(int32(f.pc - c.address(0)))
	s.restore(p, x)
	done := given - left + uint64(x.owed)
	p.Left -= done
	stats := c.stats
	stats.Entries++
	stats.Steps += done
	stats.Direct += done
	stats.Leave(reasons[x.why])
	s.charge(exitCost)
	return x
}

// reasons are what statistics call the sites.
var reasons = [...]core.Reason{
	access: core.Fault, repeated: core.Fault, interpreted: core.Interpret, unlent: core.Barred,
	stopped: core.Short, linked: core.AtOffset, straddled: core.AtOffset, lookedFor: core.AtPC,
}

// restore makes the guest's state of that at a site.
func (s *Space) restore(p *Processor, x *site) {
	f := s.frame
	*p.Regs = f.home
	for guest, seat := range &s.cache.seatings.all[x.seating] {
		if seat != atHome {
			p.Regs[guest] = f.host[seat]
		}
	}
	p.Regs[isa.RSP] += uint64(x.moved)
	p.Flags, p.MXCSR, p.Control = emit.Unpack(f.flags&x.undefined.mask(uint8(f.count))), f.mxcsr, uint16(f.control)
	p.RIP = f.pages[x.page].va + uint64(x.off)
	switch x.why {
	case lookedFor:
		p.RIP = f.host[t1]
	case repeated:
		p.Regs[isa.RCX] = f.host[t0]
		p.Regs[isa.RSI] -= f.spill[0]
		p.Regs[isa.RDI] -= f.spill[1]
		f.host[t0], f.host[t1] = f.spill[0], f.spill[1] // where missed looks for zones
	}
	calls := &f.host[amd64.RSP]
	if *calls += *calls & 8; *calls == addressOf(&f.calls) { // half a call is none
		s.forgetCalls()
	}
}
