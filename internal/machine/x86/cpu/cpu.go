// SPDX-License-Identifier: Apache-2.0

// Package cpu executes x86-64 instructions. It has the architectural state of a vCPU, the interpreter,
// paging, segments, exceptions and the system instructions. The type engine decides when packages jit and
// direct run the code instead: see docs/internals/engines.md.
//
// A step is an instruction retired, or an exception or interrupt taken. A string instruction with REP is one
// step, with two exceptions. If it faults, its registers say how far it got, and the exception is the step.
// And one step does at most maxRepeat iterations, so that a run of steps stays short; RIP then stays, and the
// next step continues the instruction.
//
// What the manual leaves undefined is defined here, so that it is the same on every host: undefined flags
// become 0, and BSF and BSR of 0 leave their destination unchanged.
//
// The guest cannot observe any cache in this package: TLB entries, translations and decoded instructions
// never outlive a store to the memory that they were made from (see package mem). So INVLPG and a new CR3
// have nothing to drop, and PCIDs are only numbers.
//
// Source: Intel SDM volumes 2 and 3, AMD APM volumes 2 and 3.
//
// # Why does a vCPU have so many TLBs?
//
// Refilling one costs about a millisecond per context switch, which a database with dozens of clients cannot afford. So
// each active process has its own. A TLB takes 2 MiB of host memory, so a guest gets one per 8 MiB of its memory, and
// at least 16. Eviction is not least-recently-used, because that TLB belongs to the process that runs next.
//
// # Why are decoded instructions kept in one table, and dropped all at once?
//
// They serve only cold code, since hot code is translated. Short programs run a few blocks in each of thousands of
// pages, so tables per page would cost more than the decoding, and tracking ages would slow down every block. With a
// JIT, the x86 interpreter keeps no decoded 64-bit code at all, because decoding again is faster than a lookup that
// misses the CPU's caches.
//
// # Why does the x86 guest report an AMD CPU of family 19h?
//
// Linux then needs no page-table switch at system calls, and uses automatic IBRS instead of retpolines. Newer families
// would enable workarounds for errata that this CPU does not have.
//
// # Why are undefined x86 flags zero, and why is the x87 unit emulated?
//
// A pair may span Intel, AMD and ARM hosts. Intel and AMD leave different values in undefined flags, which SYSCALL,
// PUSHF and interrupts expose, and they differ in RCPPS, RSQRTPS, FSIN, FYL2X and similar instructions. So tandem
// defines one result: flags are zero, estimates are the exact value rounded to 12 bits, and transcendental functions
// give the true value, which tests can compute independently.
//
// Hosts mostly agree on x87 addition, multiplication, loads and stores, and run them a hundred times faster. No manual
// says which instructions are safe to copy, so each is tested against the emulation when a guest first uses it.
package cpu

import (
	"fmt"

	"tandem/internal/machine/bus"
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
	"tandem/internal/machine/mem"
	"tandem/internal/machine/tlb"
	"tandem/internal/machine/x86/apic"
	"tandem/internal/machine/x86/isa"
	"tandem/internal/machine/x86/vector"
	"tandem/internal/machine/x86/wide"
)

// Config is what the processors of one machine share.
type Config struct {
	RAM   *mem.RAM
	Bus   *bus.Bus // physical memory that is not RAM
	Ports *bus.Bus // I/O ports
	Clock core.Clock
	Local []*apic.Local
	// Wall is the time of day at guest time 0, in nanoseconds since 1970.
	Wall func() uint64
	// Shutdown is called on a triple fault. The board must then be reset.
	Shutdown func()
	// Break ends the current turn after the current instruction: a device has emitted an output, or the
	// machine was reset.
	Break  *bool
	Quirks Quirks
	AVX512 bool // the vCPUs have AVX-512, which the host must have too
	// IgnoreMSRs makes the MSRs that the vCPUs lack read as zero and ignore writes, instead of raising #GP.
	IgnoreMSRs bool
	// RandomKey returns the secret from which RDRAND and RDSEED draw. It must change whenever a saved state continues.
	RandomKey func() []byte
}

// Quirks are the ways in which the vCPUs of older machine versions differ.
type Quirks struct {
	SHAUnsaid     bool // CPUID leaves SHA out
	CoarseTSC     bool // the TSC advances by 100 at a time
	TSAFillUnsaid bool // CPUID omits TSA_FILL_NO, so Linux runs VERW on each exit from the kernel
	// LinuxOnly leaves out what a 64-bit Linux that is booted directly does not need: all of platform.go, the
	// rate of the TSC in CPUID, a valid GDTR in Start64, call gates, task switches and virtual 8086 mode.
	LinuxOnly bool
	// ConstantChecks makes IA32_MISC_ENABLE and the addresses in machine-check banks constant, and lets the banks accept any value.
	ConstantChecks bool
	// FirstMTRRsOnly makes Start64 enable the MTRRs of its own processor only, which Linux warns of.
	FirstMTRRsOnly bool
	// FewerInstructions leaves out instructions, such as XSAVEOPT and RDRAND, and MSRs that every real processor with the other features has.
	FewerInstructions bool
}

// System is the processors of one machine with the caches they share.
type System struct {
	Config
	CPUs []*CPU

	tlb.Watch[*codePage]
	code       codeCache
	decoded    decoded
	remembered *[numRemembered]remembered // nil until a checked page is interpreted

	stats core.Stats  // without the counts of the translators
	probe *core.Probe // of a debugger, or nil
	host  *wide.Code  // executes AVX-512

	unknownMSRs []uint32 // that the guest has accessed; for people, and so not part of the state

	engine engine
}

// New makes n processors. cfg.RAM may be nil until SetRAM.
func New(n int, cfg Config) *System {
	s := &System{Config: cfg}
	s.engine.sys = s
	for i := range n {
		s.CPUs = append(s.CPUs, newCPU(s, i))
	}
	return s
}

// SetRAM gives the processors their memory, which needs the System as its Watcher.
func (s *System) SetRAM(r *mem.RAM) {
	s.RAM = r
	s.code.pages = make([]*codePage, r.Pages())
	s.growDecoded()
	s.Watch.SetRAM(r)
	for _, c := range s.CPUs {
		c.ram = r.Ptr()
		c.origin = c.ram.Address()
	}
}

// Wait says why a processor executes nothing.
type Wait uint8

const (
	Running Wait = iota
	Halted       // by HLT, until an interrupt
	Stopped      // after INIT, until a startup message
)

// The elements of CPU.r after the general registers, which addresses use: see bind.
const (
	zero      = isa.None // always 0
	codeStart = isa.RIP  // RIP of the first byte of the page that is being executed
	zeroStack = 22       // always 0: the base of SS in 64-bit mode
	linear    = 23       // an address that longAddress has computed
	bases     = 24       // the segment bases, by segment number
)

// CPU is one processor.
type CPU struct {
	// r has 256 elements so that no uint8 index needs a bounds check.
	r     [256]uint64
	rip   uint64
	lazy  lazy   // the arithmetic flags
	flags uint64 // the other bits of RFLAGS

	v     [16][4]uint64 // YMM0 to YMM15
	wide  wideRegisters
	mxcsr uint32
	x87   x87State

	seg      [8]segment // by number, then LDTR and TR
	gdt, idt table
	cr0, cr2 uint64
	cr3, cr4 uint64
	efer     uint64
	xcr0     uint64
	dr       [8]uint64
	breaks   breakpoints
	msr      msrs
	platform platform

	wait      Wait
	shadow    bool // the next instruction is executed before an interrupt is taken
	nmi       bool // an NMI is pending
	nmiMasked bool // until IRET
	debugTrap bool // #DB is due before the next instruction
	cpl       uint8
	mode      isa.Mode

	ram      mem.Ptr
	origin   uint64 // the host address of ram
	sys      *System
	local    *apic.Local
	ctx      *context
	contexts []*context         // all contexts that were needed so far
	tlbs     tlb.Set[*codePage] // the TLBs of those contexts
	id       int
	handover handover

	// The state of the current Run.
	end      event.Step // the step at which left reaches 0
	near     event.Step // from this step on, the run may end early if continuing would be slow
	left     uint64     // the steps left at the start of the block
	done     uint64     // instructions of the block that are done
	resample bool       // the block must end: interrupts, context or translations may have changed
	yield    bool       // the turn ends: HLT, PAUSE
	fault    fault
	trapped  bool            // the instruction raises no single-step trap: an exception, an interrupt or MOV SS
	scratch  [1]inst         // an instruction that is not cached
	copied   inst            // longAddress's copy of the current instruction
	operands vector.Operands // of the current vector instruction
	on       wide.Operands   // of the current AVX-512 instruction
	area     [xsaveWide - masksAt]byte
}

func newCPU(s *System, id int) *CPU {
	c := &CPU{sys: s, id: id}
	s.Join(&c.tlbs, c)
	c.tlbs.More = c.newContext
	if id < len(s.Local) {
		c.local = s.Local[id]
		c.local.Attach(c)
	}
	c.Reset()
	return c
}

// ID is the number of the processor.
func (c *CPU) ID() int { return c.id }

// Reset brings the processor to its state at power-on: it waits to be started, by Start64, StartFirmware
// or a startup message.
func (c *CPU) Reset() {
	c.xcr0, c.mxcsr, c.v, c.wide = 1, 0x1f80, [16][4]uint64{}, wideRegisters{}
	c.x87.reset()
	c.msr = msrs{pat: resetPAT, hwcr: 1 << 24} // the TSC has a constant rate
	c.platform = platform{}
	c.Init()
}

// Init handles the INIT message. It resets everything except the floating-point state and most MSRs (SDM vol.
// 3, table 11-1).
func (c *CPU) Init() {
	c.r = [256]uint64{}
	c.r[isa.RDX] = signature
	c.flags = 0
	c.setFlags(fixedFlags)
	c.cr0, c.cr2, c.cr3, c.cr4, c.efer = resetCR0, 0, 0, 0, 0
	c.dr, c.breaks = [8]uint64{6: resetDR6, 7: resetDR7}, breakpoints{}
	c.gdt, c.idt = table{limit: 0xffff}, table{limit: 0xffff}
	for i := range c.seg {
		c.seg[i] = realSegment
	}
	c.seg[isa.CS].attr |= attrExec
	c.seg[ldtr].attr, c.seg[tr].attr = attrPresent|typeLDT, attrPresent|typeBusyTSS
	c.shadow, c.nmi, c.nmiMasked, c.debugTrap = false, false, false, false
	c.rip, c.cpl = 0, 0
	c.wait, c.yield = Stopped, true
	if c.platform.firmware {
		c.seg[isa.CS].sel, c.r[bases+isa.CS], c.rip = 0xf000, 0xffff_0000, 0xfff0
		c.wait = Running
	}
	c.changeMode()
}

// StartFirmware sets the bootstrap processor running in real mode at the reset vector, 16 bytes below 4 GiB.
// Until the next Reset, INIT sends it there again, while other processors wait for a startup message.
func (c *CPU) StartFirmware() {
	c.platform.firmware = true
	c.Init()
}

// Startup is the startup message: real mode at vector<<12.
func (c *CPU) Startup(vector uint8) {
	if c.wait != Stopped {
		return
	}
	c.seg[isa.CS].sel, c.r[bases+isa.CS] = uint16(vector)<<8, uint64(vector)<<12
	c.rip, c.wait = 0, Running
	c.changeMode()
}

// BootGDT is where Start64 expects a GDT of four entries, with code at selector 0x10 and data at 0x18.
const BootGDT = 0x500

// Start64 sets the processor running at rip in 64-bit mode with the page tables at cr3 and
// flat segments, as a boot loader hands over to Linux (Documentation/arch/x86/boot.rst).
func (c *CPU) Start64(rip, rsi, cr3 uint64) {
	c.Init()
	c.cr0, c.cr3, c.cr4 = cr0PE|cr0PG|cr0ET|cr0NE|cr0WP, cr3, cr4PAE
	c.efer = eferLME | eferLMA
	for _, i := range [...]int{isa.ES, isa.SS, isa.DS, isa.FS, isa.GS} {
		c.seg[i] = segment{sel: 0x18, limit: 0xffff_ffff, attr: attrPresent | attrData | attrWrite | attrAccessed | attrBig | attrGranular}
	}
	c.seg[isa.CS] = segment{sel: 0x10, limit: 0xffff_ffff,
		attr: attrPresent | attrData | attrExec | attrWrite | attrAccessed | attrLong | attrGranular}
	if !c.sys.Quirks.LinuxOnly {
		c.gdt = table{base: BootGDT, limit: 4*8 - 1}
		c.platform.defaultType = mtrrOn | writeBack // as firmware would leave it
		for _, other := range c.sys.CPUs {
			if !c.sys.Quirks.FirstMTRRsOnly {
				other.platform.defaultType = c.platform.defaultType
			}
		}
	}
	c.rip, c.r[isa.RSI] = rip, rsi
	c.wait = Running
	c.changeMode()
}

// NMI is a non-maskable interrupt.
func (c *CPU) NMI() { c.nmi, c.resample = true, true }

// Resample ends the current block, so that interrupts are sampled again.
func (c *CPU) Resample() { c.resample = true }

// PC returns the linear address of the next instruction.
func (c *CPU) PC() uint64 {
	va := c.rip + c.r[bases+isa.CS]
	if c.mode != isa.Bits64 {
		va &= 0xffff_ffff
	}
	return va
}

// Waiting tells why the processor executes nothing.
func (c *CPU) Waiting() Wait { return c.wait }

// Describe tells where the processor is.
func (c *CPU) Describe() string {
	return fmt.Sprintf("cpu %d cs:rip %#x:%#x rsp %#x", c.id, c.seg[isa.CS].sel, c.rip, c.r[isa.RSP])
}

// Step returns the step of the instruction that is being executed.
func (c *CPU) Step() event.Step { return c.end - event.Step(c.left-c.done) }

// now returns the guest time at the current step.
func (c *CPU) now() event.Ticks { return c.sys.Clock.At(c.Step()) }

// Run implements core.CPU.
func (c *CPU) Run(s event.Step, least, n uint64) (used uint64, yield bool) {
	c.near, c.end, c.left, c.done = s+event.Step(least), s+event.Step(n), n, 0
	c.yield = false
	c.sys.engine.beginRun(s)
	for c.left > 0 && c.wait == Running && !*c.sys.Break && !c.yield {
		c.resample = false
		due := c.interrupt()
		if !due && c.halts() {
			break
		}
		if due || c.breakpoint() {
			c.left--
			c.sys.stats.Interrupts++
			c.sys.stats.Interpreted-- // cancels this step's share of the sum below
			continue
		}
		c.runUntilTimer()
	}
	used = n - c.left
	c.sys.stats.Interpreted += used
	return used, c.yield
}

// runUntilTimer executes up to the next step at which the timer may interrupt, so that interrupts are sampled
// there. It executes only one instruction while the guest single-steps, has code breakpoints, or is in an
// interrupt shadow.
func (c *CPU) runUntilTimer() {
	here, budget := c.Step(), c.left
	single := c.flags&flagTF != 0
	if single || c.shadow || c.breaks.code != 0 {
		budget = 1
	} else if fire := c.sys.Clock.StepOf(here, c.local.NextTimer()); fire > here {
		budget = min(budget, uint64(fire-here))
	}
	c.shadow = false
	beyond := c.left - budget
	c.end, c.left = c.end-event.Step(beyond), budget
	c.trapped = false
	c.sys.engine.execute(c)
	c.end, c.left = c.end+event.Step(beyond), c.left+beyond
	c.stepDone(single)
}

// interrupt takes the exception or interrupt that is due before the next instruction, and reports whether
// there was one.
func (c *CPU) interrupt() bool {
	switch {
	case c.debugTrap:
		c.debugTrap = false
		c.raise(fault{vector: vectorDB, trap: true})
	case c.shadow:
		return false
	case c.nmi && !c.nmiMasked:
		c.nmi, c.nmiMasked = false, true
		c.raise(fault{vector: vectorNMI, external: true})
	default:
		if c.flags&flagIF == 0 {
			return false
		}
		vector, ok := c.local.Pending(c.now())
		if !ok {
			return false
		}
		c.local.Accept(vector)
		c.raise(fault{vector: vector, external: true})
	}
	return true
}

// Wakeable reports whether the processor has something to execute at step s.
func (c *CPU) Wakeable(s event.Step) bool {
	if c.wait != Halted {
		return c.wait == Running
	}
	if c.nmi && !c.nmiMasked || c.debugTrap {
		return true
	}
	if c.flags&flagIF == 0 {
		return false
	}
	_, ok := c.local.Pending(c.sys.Clock.At(s))
	return ok
}

// Wake ends the wait of a processor that is Wakeable.
func (c *CPU) Wake() { c.wait = Running }

// NextTimer is the guest time at which a waiting processor wakes by itself.
func (c *CPU) NextTimer() event.Ticks {
	if c.wait != Halted || c.flags&flagIF == 0 {
		return ^event.Ticks(0)
	}
	return c.local.NextTimer()
}

// EndTurn has nothing to drop: LOCK lasts for an instruction.
func (c *CPU) EndTurn() {}

var _ core.CPU = (*CPU)(nil)
var _ apic.Processor = (*CPU)(nil)
