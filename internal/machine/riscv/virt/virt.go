// SPDX-License-Identifier: Apache-2.0

// Package virt is the board of RISC-V guests, compatible with QEMU's of that name: harts,
// their interrupt controllers, the address map, and the device tree that describes it.
//
//	harts ◄── ACLINT (timer, software interrupts)
//	  ▲  └──► bus ──► serial port, clock, test device, virtio-mmio slots
//	  └── PLIC ◄── interrupt lines ─────────┘
//
// A kernel runs over tandem's own SBI, firmware and bare-metal programs from the
// reset vector.
package virt

import (
	"tandem/internal/machine/bus"
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
	"tandem/internal/machine/mem"
	"tandem/internal/machine/riscv"
	"tandem/internal/machine/riscv/aclint"
	"tandem/internal/machine/riscv/hart"
	"tandem/internal/machine/riscv/plic"
	"tandem/internal/machine/rtc"
	"tandem/internal/machine/state"
	"tandem/internal/machine/testdev"
	"tandem/internal/machine/uart"
)

// Config is what differs from board to board.
type Config struct {
	Harts  int
	Levels int    // of page tables
	Wall   uint64 // Unix time in nanoseconds at guest tick 0
	Seed   []byte // rng-seed of the device tree
	Append string // kernel command line
	Boot   *core.Boot

	// SuspendUnseen is how machines of version 6 are: SBI HSM says started of a hart that
	// is suspended.
	SuspendUnseen bool
}

// Board is one such computer.
type Board struct {
	*hart.System
	cfg  Config
	m    core.Machine
	cpus []core.CPU

	suspended uint64 // harts that SBI HSM has suspended, by number

	ram    *mem.RAM
	bus    bus.Bus
	plic   *plic.PLIC
	aclint *aclint.ACLINT
	uart   *uart.UART
	rtc    *rtc.RTC
	host   hostInterface

	watchdog   bool // the board has one
	generation bool // and a VM generation ID
	agent      bool // and a port for the guest agent
}

// New builds the board around ram.
func New(cfg Config, m core.Machine, ram []byte) *Board {
	b := &Board{cfg: cfg, m: m}
	b.System = hart.NewSystem(cfg.Harts, hart.Config{
		Bus: &b.bus, Clock: m.Clock, Levels: cfg.Levels, Break: m.Break,
		MTimeCmp: func(h int) event.Ticks { return b.aclint.MTimeCmp(h) },
	})
	b.ram = mem.New(ram, b.System)
	b.SetRAM(b.ram)
	if cfg.Boot.Mode == core.BootKernel {
		b.SBI = b.callSBI
	}
	for _, h := range b.Harts {
		b.cpus = append(b.cpus, processor{h, b})
	}
	b.addControllers()
	return b
}

// addControllers maps what every such board has.
func (b *Board) addControllers() {
	b.plic = plic.New(b.cfg.Harts, func(context int, level bool) {
		line := riscv.MEIP
		if context&1 != 0 {
			line = riscv.SEIP
		}
		b.Harts[context/2].SetLine(line, level)
	})
	b.aclint = aclint.New(b.cfg.Harts, b.m.Now,
		func(h int, level bool) { b.Harts[h].SetLine(riscv.MSIP, level) },
		func(h int) { b.Harts[h].Resample() })
	b.rtc = rtc.New(b.m.Now, b.plic.Source(rtcIRQ), b.resample)
	b.rtc.SetWall(b.cfg.Wall)
	for _, r := range []bus.Region{
		{Name: "rom", Base: romBase, Size: romSize, Device: newROM(b.cfg.Boot)},
		{Name: "test", Base: testBase, Size: testdev.Size, Device: testdev.New(b.m.End, b.m.Reset)},
		{Name: "rtc", Base: rtcBase, Size: rtc.Size, Device: b.rtc},
		{Name: "clint", Base: clintBase, Size: aclint.Size, Device: b.aclint},
		{Name: "plic", Base: plicBase, Size: plic.Size, Device: b.plic},
	} {
		b.bus.Add(r)
	}
}

// resample ends the turn's budget at hand: the clock's alarm or interrupt has changed.
func (b *Board) resample() {
	*b.m.Break = true
	for _, h := range b.Harts {
		h.Resample()
	}
}

// processor is a hart as the rotation runs it: awake, it is suspended no more.
type processor struct {
	*hart.Hart
	b *Board
}

func (p processor) Wake() {
	p.Hart.Wake()
	p.b.suspended &^= 1 << p.ID()
}

// CPUs implements core.Board.
func (b *Board) CPUs() []core.CPU { return b.cpus }

// RAM implements core.Board.
func (b *Board) RAM() *mem.RAM { return b.ram }

// where is the address and the interrupt source of a place.
func where(p core.Place) (base, size uint64, irq int) {
	switch p {
	case core.Serial:
		return uartBase, uart.Size, uartIRQ
	case core.Button:
		return buttonBase, virtioSize, buttonIRQ
	case core.Balloon:
		return balloonBase, virtioSize, balloonIRQ
	case core.Agent:
		return agentBase, virtioSize, agentIRQ
	}
	return virtioBase + uint64(p)*virtioSize, virtioSize, virtioIRQ + int(p)
}

// Line implements core.Board.
func (b *Board) Line(p core.Place) bus.Line {
	_, _, irq := where(p)
	return b.plic.Source(irq)
}

// Plug implements core.Board.
func (b *Board) Plug(p core.Place, name string, d bus.Device) {
	base, size, irq := where(p)
	b.agent = b.agent || p == core.Agent
	if u, ok := d.(*uart.UART); ok {
		b.uart = u
		b.plic.OnClaim(irq, u.Claimed)
	}
	b.bus.Add(bus.Region{Name: name, Base: base, Size: size, Device: d})
}

// PowerOn implements core.Board.
func (b *Board) PowerOn() {
	for _, r := range b.bus.Regions() {
		r.Device.Reset()
	}
	for _, h := range b.Harts {
		h.Reset()
	}
	b.suspended = 0
	for _, s := range b.cfg.Boot.Segments {
		b.ram.Write(s.Addr, s.Data)
	}
	b.ram.Write(b.cfg.Boot.DTB, b.deviceTree())
	b.start()
	b.watchHost()
}

// start sets the harts running as the boot mode says.
func (b *Board) start() {
	if b.cfg.Boot.Mode == core.BootKernel {
		b.Harts[0].StartSupervisor(b.cfg.Boot.Entry, 0, b.cfg.Boot.DTB)
		return
	}
	for _, h := range b.Harts {
		h.Start(romBase, 0, 0, 0)
	}
}

// AfterTurn implements core.Board.
func (b *Board) AfterTurn() { b.serveHost() }

// NextAlarm implements core.Board.
func (b *Board) NextAlarm() (event.Ticks, bool) { return b.rtc.NextAlarm() }

// Ring implements core.Board.
func (b *Board) Ring(now event.Ticks) { b.rtc.Tick(now) }

// Wall is what the real-time clock reads, as Unix time in nanoseconds.
func (b *Board) Wall() uint64 { return b.rtc.Wall() }

// State implements core.Board.
func (b *Board) State(c *state.Coder) {
	if !b.cfg.SuspendUnseen {
		state.U64(c, &b.suspended)
	}
	b.ram.State(c)
	for _, h := range b.Harts {
		h.State(c)
	}
	for _, r := range b.bus.Regions() {
		r.Device.State(c)
	}
	if c.Loading() {
		b.watchHost()
	}
}

const (
	isaString = "rv64imafdc_zicbom_zicbop_zicboz_zicntr_zicond_zicsr_zifencei_zihintpause_zawrs_" +
		"zba_zbb_zbc_zbs_sstc_svadu_svinval_svnapot_svpbmt_svvptc"
)

var isaExtensions = []string{"i", "m", "a", "f", "d", "c", "zicbom", "zicbop", "zicboz", "zicntr", "zicond",
	"zicsr", "zifencei", "zihintpause", "zawrs", "zba", "zbb", "zbc", "zbs", "sstc", "svadu", "svinval",
	"svnapot", "svpbmt", "svvptc"}

// deviceTree is the flattened device tree of this board.
func (b *Board) deviceTree() []byte {
	return newTree(treeConfig{
		Harts: b.cfg.Harts, RAM: b.ram.Size(), ISA: isaString, Extensions: isaExtensions,
		MMU:      [...]string{3: "sv39", 4: "sv48", 5: "sv57"}[b.cfg.Levels],
		Bootargs: b.cfg.Append, InitrdStart: b.cfg.Boot.InitrdStart, InitrdEnd: b.cfg.Boot.InitrdEnd,
		RNGSeed: b.cfg.Seed, Watchdog: b.watchdog, Agent: b.agent, Generation: b.generation,
	}).Marshal()
}

var _ core.Board = (*Board)(nil)

// Register is a general register of a hart, for diagnostics; 0 is its pc.
func (b *Board) Register(hart, i int) uint64 {
	if i == 0 {
		return b.Harts[hart].PC()
	}
	return b.Harts[hart].X(i)
}
