// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"tandem/internal/machine/event"
	"tandem/internal/machine/x86/apic"
	"tandem/internal/machine/x86/emit"
	"tandem/internal/machine/x86/isa"
)

// Control registers (SDM vol. 3, 2.5).
const (
	cr0PE = 1 << 0
	cr0MP = 1 << 1
	cr0EM = 1 << 2
	cr0TS = 1 << 3
	cr0ET = 1 << 4
	cr0NE = 1 << 5
	cr0WP = 1 << 16
	cr0AM = 1 << 18
	cr0NW = 1 << 29
	cr0CD = 1 << 30
	cr0PG = 1 << 31

	cr0Known = cr0PE | cr0MP | cr0EM | cr0TS | cr0ET | cr0NE | cr0WP | cr0AM | cr0NW | cr0CD | cr0PG
	resetCR0 = cr0ET | cr0NW | cr0CD

	cr4TSD      = 1 << 2
	cr4DE       = 1 << 3
	cr4PSE      = 1 << 4
	cr4PAE      = 1 << 5
	cr4MCE      = 1 << 6
	cr4PGE      = 1 << 7
	cr4PCE      = 1 << 8
	cr4OSFXSR   = 1 << 9
	cr4OSXMM    = 1 << 10
	cr4UMIP     = 1 << 11
	cr4FSGSBASE = 1 << 16
	cr4PCIDE    = 1 << 17
	cr4OSXSAVE  = 1 << 18
	cr4SMEP     = 1 << 20
	cr4SMAP     = 1 << 21

	cr4Known = cr4TSD | cr4DE | cr4PSE | cr4PAE | cr4MCE | cr4PGE | cr4PCE | cr4OSFXSR | cr4OSXMM | cr4UMIP |
		cr4FSGSBASE | cr4PCIDE | cr4OSXSAVE | cr4SMEP | cr4SMAP

	eferSCE     = 1 << 0
	eferLME     = 1 << 8
	eferLMA     = 1 << 10
	eferNXE     = 1 << 11
	eferAutoIBR = 1 << 21
	eferKnown   = eferSCE | eferLME | eferNXE | eferAutoIBR
)

// privileged raises #GP above ring 0.
func privileged(h handler) handler {
	return func(c *CPU, in *inst) next {
		if c.cpl != 0 {
			return c.fault0(vectorGP)
		}
		return h(c, in)
	}
}

func movcr(c *CPU, in *inst) next {
	if in.Args[1] == isa.Cn {
		v, ok := c.readCR(in.Reg)
		if !ok {
			return c.fault0(vectorUD)
		}
		c.r[in.RM] = v
		return goOn
	}
	v := c.r[in.RM]
	if c.mode != isa.Bits64 {
		v &= 0xffff_ffff
	}
	c.resample = true
	return c.writeCR(in.Reg, v)
}

func (c *CPU) readCR(n uint8) (v uint64, ok bool) {
	switch n {
	case 0:
		return c.cr0, true
	case 2:
		return c.cr2, true
	case 3:
		return c.cr3, true
	case 4:
		return c.cr4, true
	case 8:
		return c.local.TPR(), true
	}
	return 0, false
}

func (c *CPU) writeCR(n uint8, v uint64) next {
	switch n {
	case 0:
		return c.writeCR0(v)
	case 2:
		c.cr2 = v
	case 3:
		if c.cr4&cr4PCIDE != 0 {
			v &^= 1 << 63 // this bit keeps TLB entries, which the guest cannot observe here anyway
		}
		if c.longMode() && v&^(addressMask) != 0 {
			return c.fault0(vectorGP)
		}
		c.cr3 = v
		c.changeMode()
	case 4:
		return c.writeCR4(v)
	case 8:
		if v > 15 {
			return c.fault0(vectorGP)
		}
		c.local.SetTPR(v)
	default:
		return c.fault0(vectorUD)
	}
	return goOn
}

func (c *CPU) writeCR0(v uint64) next {
	if v>>32 != 0 || v&(cr0PG|cr0PE) == cr0PG || v&(cr0NW|cr0CD) == cr0NW {
		return c.fault0(vectorGP)
	}
	v = v&cr0Known | cr0ET
	changed := v ^ c.cr0
	if changed&cr0PG != 0 && c.efer&eferLME != 0 {
		if v&cr0PG != 0 {
			if c.cr4&cr4PAE == 0 || c.seg[isa.CS].attr&attrLong != 0 {
				return c.fault0(vectorGP)
			}
			c.efer |= eferLMA
		} else {
			if c.mode == isa.Bits64 || c.cr4&cr4PCIDE != 0 {
				return c.fault0(vectorGP)
			}
			c.efer &^= eferLMA
		}
	}
	c.cr0 = v
	if changed&(cr0PG|cr0WP|cr0PE|cr0TS) != 0 {
		c.changeMode()
	}
	return goOn
}

func (c *CPU) writeCR4(v uint64) next {
	if v&^cr4Known != 0 || c.longMode() && v&cr4PAE == 0 ||
		v&^c.cr4&cr4PCIDE != 0 && (!c.longMode() || c.cr3&0xfff != 0) {
		return c.fault0(vectorGP)
	}
	c.cr4 = v
	c.changeMode()
	return goOn
}

func lmsw(c *CPU, in *inst) next {
	v, ok := source[uint16](c, in)
	if !ok {
		return faulted
	}
	return c.writeCR0(c.cr0&^0xe | uint64(v)&0xf | c.cr0&cr0PE)
}

func smsw(c *CPU, in *inst) next {
	if c.hidden() {
		return c.fault0(vectorGP)
	}
	if in.Flags&isa.Mem != 0 {
		return write(c, c.ea(in), uint16(c.cr0))
	}
	c.putSized(in.RM, in.Size, c.cr0)
	return goOn
}

// hidden reports whether user code may not see the system's registers (CR4.UMIP).
func (c *CPU) hidden() bool { return c.cr4&cr4UMIP != 0 && c.cpl != 0 }

func clts(c *CPU, _ *inst) next {
	if c.cr0&cr0TS != 0 {
		c.cr0 &^= cr0TS
		c.changeMode()
	}
	return goOn
}

// lgdt executes LGDT and LIDT, sgdt what stores them.
func lgdt(c *CPU, in *inst) next {
	va := c.ea(in)
	limit, ok := read[uint16](c, va)
	if !ok {
		return faulted
	}
	size := uint8(4)
	if c.mode == isa.Bits64 {
		size = 8
	}
	base, ok := c.readSized(va+2, size)
	if !ok {
		return faulted
	}
	if in.Size == 2 && c.mode != isa.Bits64 {
		base &= 0xff_ffff
	}
	if !canonical(base) {
		return c.fault0(vectorGP)
	}
	if in.Op == isa.LGDT {
		c.gdt = table{base, limit}
	} else {
		c.idt = table{base, limit}
	}
	return goOn
}

func sgdt(c *CPU, in *inst) next {
	if c.hidden() {
		return c.fault0(vectorGP)
	}
	t := c.gdt
	if in.Op == isa.SIDT {
		t = c.idt
	}
	size := uint8(4)
	if c.mode == isa.Bits64 {
		size = 8
	}
	va := c.ea(in)
	if !c.writable(va, 2+uint64(size), store) {
		return faulted
	}
	write(c, va, t.limit)
	return done(c.writeSized(va+2, size, t.base))
}

func hlt(c *CPU, _ *inst) next {
	c.wait, c.yield, c.resample = Halted, true, true
	return goOn
}

func pause(c *CPU, _ *inst) next { c.yield, c.resample = true, true; return goOn }

// cli executes CLI and STI, which IOPL allows.
func cli(c *CPU, in *inst) next {
	if uint64(c.cpl) > c.flags&flagIOPL>>12 && !c.realMode() {
		return c.fault0(vectorGP)
	}
	if in.Op == isa.CLI {
		c.flags &^= flagIF
		return goOn
	}
	if c.flags&flagIF == 0 {
		c.flags |= flagIF
		c.shadow, c.resample = true, true
	}
	return goOn
}

// clac executes CLAC and STAC.
func clac(c *CPU, in *inst) next {
	if c.cpl != 0 {
		return c.fault0(vectorUD)
	}
	old := c.flags
	if c.flags &^= flagAC; in.Op == isa.STAC {
		c.flags |= flagAC
	}
	if old != c.flags {
		c.changeMode()
	}
	return goOn
}

// tscLine returns the time-stamp counter, which counts guest time at 1 GHz, as a function of the steps since
// from.
func (c *CPU) tscLine() (from event.Step, l emit.Counter) {
	from, base, rate := c.sys.Clock.Line()
	l = emit.Counter{Base: uint64(base), Rate: rate, Scale: apic.TSCPerTick}
	if !c.sys.Quirks.CoarseTSC {
		l = emit.Counter{Base: l.Base * l.Scale, Rate: l.Rate * l.Scale, Scale: 1}
	}
	return from, l
}

func (c *CPU) tsc() uint64 {
	from, l := c.tscLine()
	return l.At(c.Step() - from)
}

func rdtsc(c *CPU, in *inst) next {
	if c.cr4&cr4TSD != 0 && c.cpl != 0 {
		return c.fault0(vectorGP)
	}
	t := c.tsc()
	c.r[isa.RAX], c.r[isa.RDX] = t&0xffff_ffff, t>>32
	if in.Op == isa.RDTSCP {
		c.r[isa.RCX] = c.msr.tscAux & 0xffff_ffff
	}
	return goOn
}

func rdpid(c *CPU, in *inst) next { c.r[in.RM] = c.msr.tscAux & 0xffff_ffff; return goOn }

func invpcid(c *CPU, in *inst) next {
	va := c.ea(in)
	kind := c.r[in.Reg]
	low, ok := read[uint64](c, va)
	if !ok {
		return faulted
	}
	address, ok := read[uint64](c, va+8)
	if !ok {
		return faulted
	}
	if kind > 3 || kind < 2 && (low>>12 != 0 || c.cr4&cr4PCIDE == 0 && low != 0) || kind == 0 && !canonical(address) {
		return c.fault0(vectorGP)
	}
	return goOn
}

// vmcall executes a KVM hypercall. None is supported (Linux Documentation/virt/kvm/x86/hypercalls.rst).
func vmcall(c *CPU, _ *inst) next {
	answer := int64(-1000) // KVM_ENOSYS
	if c.cpl != 0 {
		answer = -1 // KVM_EPERM
	}
	if c.r[isa.RAX] = uint64(answer); c.mode != isa.Bits64 {
		c.r[isa.RAX] &= 0xffff_ffff
	}
	return goOn
}

func init() {
	every(isa.VMCALL, vmcall)
	every(isa.MOVCR, privileged(movcr))
	every(isa.LMSW, privileged(lmsw))
	every(isa.SMSW, smsw)
	every(isa.CLTS, privileged(clts))
	every(isa.LGDT, privileged(lgdt))
	every(isa.LIDT, privileged(lgdt))
	every(isa.SGDT, sgdt)
	every(isa.SIDT, sgdt)
	every(isa.HLT, privileged(hlt))
	every(isa.PAUSE, pause)
	every(isa.CLI, cli)
	every(isa.STI, cli)
	every(isa.CLAC, clac)
	every(isa.STAC, clac)
	every(isa.RDTSC, rdtsc)
	every(isa.RDTSCP, rdtsc)
	every(isa.RDPID, rdpid)
	for _, op := range [...]isa.Op{isa.INVLPG, isa.INVD, isa.WBINVD} {
		every(op, privileged(nop))
	}
	every(isa.INVPCID, privileged(invpcid))
	every(isa.RDMSR, privileged(rdmsr))
	every(isa.WRMSR, privileged(wrmsr))
	every(isa.CPUID, cpuid)
	every(isa.MOVNTI, movMR[uint64])
	sized(isa.MOVNTI, memReg, movMR[uint32], movMR[uint32], movMR[uint32], movMR[uint64])
}
