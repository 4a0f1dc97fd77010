// SPDX-License-Identifier: Apache-2.0

// Package machine is the deterministic guest: a computer as a pure function of its
// inputs. What it is, a RISC-V one or a PC, is its board's matter (core.Board); what all
// have is here: steps, time and turns, devices, snapshots.
//
// A Machine changes only by executing steps (Run) and by inputs at a step
// (Apply); what it wants from the world it leaves in Outputs. Given the same
// Config and the same inputs at the same steps, two machines are equal in every
// bit, on any host (paper §2.1). Time is an input too: see event.Clock.
//
//	          ┌───────────── Machine ─────────────┐
//	Apply ───►│ board: processors, RAM ── devices │──► Outputs
//	(inputs)  └───────────────────────────────────┘   (requests, frames,
//	                                                   console, exit)
//
// Several processors run on one thread in rotation: a turn ends after a quantum of
// steps, or when the processor waits. At one step all inputs are applied first, then
// interrupts are sampled, then an instruction is fetched.
package machine

import (
	"errors"
	"fmt"
	"slices"

	"tandem/internal/machine/bus"
	"tandem/internal/machine/cdrom"
	"tandem/internal/machine/core"
	"tandem/internal/machine/crash"
	"tandem/internal/machine/event"
	"tandem/internal/machine/mem"
	"tandem/internal/machine/riscv/virt"
	"tandem/internal/machine/uart"
	"tandem/internal/machine/virtio"
	"tandem/internal/machine/virtio/balloon"
	"tandem/internal/machine/virtio/blk"
	"tandem/internal/machine/virtio/console"
	"tandem/internal/machine/virtio/input"
	"tandem/internal/machine/virtio/net"
	"tandem/internal/machine/virtio/rng"
	"tandem/internal/machine/vmgenid"
	"tandem/internal/machine/x86/pc"
)

// Steps in a processor's turn. One that has the machine to itself need not stop for others, which costs
// a tenth of its speed. A PC's pays more for each stop; who waits for another there says so by PAUSE.
const (
	sharedTurn = 20_000
	pcTurn     = 200_000
	pcRotation = 8 * pcTurn // of all processors, at most: so long one waits for its interrupts
	loneTurn   = 2_000_000
)

// ErrInput is wrapped by the error for an input that this machine refuses.
var ErrInput = errors.New("input does not fit this machine")

// Machine is one copy of a virtual machine.
type Machine struct {
	cfg   Config
	quirk quirk // of its version

	step     event.Step
	clock    event.Clock
	clockAt  event.Step // the step at which clock began
	current  int        // the processor whose turn it is
	turn     uint64     // steps left in its turn
	lastID   event.OutputID
	exited   bool
	exitCode int
	reset    bool   // the board must be reset before the next step
	fresh    bool   // nothing was executed since a reset
	holds    bool   // see HoldAtReset
	reboots  uint64 // see Reboots
	powerOns uint64 // see PowerOns

	board      core.Board
	cpus       []core.CPU // of the board
	running    core.CPU   // the one inside Run, nil between steps
	stop       bool       // its turn ends after the instruction at hand
	ram        *mem.RAM
	uart       *uart.UART
	slots      []bus.Device
	cards      []card        // the network cards among the slots
	moderated  []*net.Device // the virtio cards among those
	button     *input.Device
	balloon    *balloon.Device
	agent      *console.Port // or nil
	monitor    *crash.Monitor
	generation *vmgenid.Device // nil in older versions
	outputs    event.Outbox[event.Output]
	probe      *core.Probe // of a debugger, or nil
	native     *Native     // nil if the processors are emulated
}

// New builds the board around ram, whose bytes must be zero, and powers it on.
func New(cfg Config, ram []byte) (*Machine, error) {
	m, err := build(cfg, ram)
	if err != nil {
		return nil, err
	}
	m.powerOn()
	return m, nil
}

// build assembles the board.
func build(cfg Config, ram []byte) (*Machine, error) {
	cfg = cfg.choose()
	if err := cfg.check(uint64(len(ram))); err != nil {
		return nil, err
	}
	m := &Machine{cfg: cfg, quirk: quirks[cfg.Version]}
	m.turn = m.wholeTurn()
	m.board = m.newBoard(ram)
	m.cpus, m.ram = m.board.CPUs(), m.board.RAM()
	m.prepareCheckpoints()
	if err := m.cfg.checkBoot(m.ram); err != nil {
		return nil, err
	}
	m.uart = uart.New(m.board.Line(core.Serial), m.emit, uart.Config{Quirks: m.quirk.uart, Start: cfg.Console})
	m.board.Plug(core.Serial, "uart", m.uart)
	m.slots = make([]bus.Device, max(core.Slots, len(cfg.Devices)))
	for i := range m.slots {
		var d Device
		if i < len(cfg.Devices) {
			d = cfg.Devices[i]
		}
		m.slots[i] = m.newDevice(event.DeviceID(i), d)
		m.board.Plug(core.PlaceOf(event.DeviceID(i)), fmt.Sprintf("virtio%d", i), m.slots[i])
		m.noteCard(m.slots[i], d)
	}
	m.button = input.New(m.deviceMemory(), m.board.Line(core.Button), input.Config{Quirks: m.quirk.virtio})
	m.board.Plug(core.Button, "button", m.button)
	m.balloon = balloon.New(m.deviceMemory(), m.board.Line(core.Balloon), balloon.Config{Quirks: m.quirk.virtio, Wanted: balloonPages(cfg.Balloon), Release: m.ram.Release})
	m.board.Plug(core.Balloon, "balloon", m.balloon)
	m.plugAgent()
	m.watchForCrashes()
	m.addGenerationID()
	return m, nil
}

// newBoard makes the board of the machine's architecture.
func (m *Machine) newBoard(ram []byte) core.Board {
	own := core.Machine{
		Clock: (*clock)(m), Now: m.Time, Running: func() bool { return m.running != nil }, Break: &m.stop,
		End: m.end, Reset: m.askForReset, TripleFault: m.pressReset,
	}
	if m.cfg.Arch == core.AMD64 {
		return pc.New(pc.Config{
			Processors: m.cfg.Harts, Wall: m.cfg.Wall, Seed: m.cfg.Seed, Append: &m.cfg.Append, Boot: &m.cfg.Boot,
			Quirks: m.quirk.pc, AVX512: m.cfg.AVX512, Native: m.cfg.CPU.Exists(), PackedKernel: m.quirk.packedKernel,
			Minimal: m.quirk.minimalPC, UUID: m.cfg.UUID, BootOrder: m.bootOrder(), IgnoreMSRs: m.cfg.IgnoreMSRs,
			Express: !m.quirk.virtioOnly, ClockOffset: m.cfg.ClockOffset, Serial: m.cfg.Serial, RandomKey: m.randomKey,
		}, own, ram)
	}
	return virt.New(virt.Config{
		Harts: m.cfg.Harts, Levels: m.cfg.Levels, Wall: m.cfg.Wall, Seed: m.cfg.Seed, Append: m.cfg.Append,
		Boot: &m.cfg.Boot, SuspendUnseen: m.quirk.suspendUnseen,
	}, own, ram)
}

func balloonPages(bytes uint64) uint32 { return uint32(bytes / balloon.PageSize) }

// newDevice makes the device of a slot.
func (m *Machine) newDevice(slot event.DeviceID, d Device) bus.Device {
	if d.Model != Virtio {
		return m.newModel(slot, d)
	}
	line, older := m.board.Line(core.PlaceOf(slot)), m.quirk.virtio
	switch d.Kind {
	case DiskDevice:
		return blk.New(slot, m.deviceMemory(), line, m.emit, blk.Config{
			Quirks: older, SizeMax: m.quirk.diskSizeMax, Volatile: m.quirk.diskVolatile,
			Capacity: d.Capacity, ReadOnly: d.ReadOnly, Serial: d.Serial, Mode: d.Disk, InFlight: m.diskInFlight(),
		})
	case NetDevice:
		cfg := net.Config{Quirks: older, MAC: d.MAC, MTU: d.MTU}
		if !m.quirk.immediateTx && m.native == nil { // moderation counts steps
			cfg.Now = m.Step
		}
		return net.New(slot, m.deviceMemory(), line, m.emit, cfg)
	case CDROMDevice:
		return cdrom.New(slot, m.deviceMemory(), m.emit, d.Capacity)
	case RNGDevice:
		return rng.New(slot, m.deviceMemory(), line, m.emit, rng.Config{Quirks: older})
	case ConsoleDevice:
		return console.New(slot, m.deviceMemory(), line, m.emit, console.Config{Quirks: older, Start: m.cfg.Console})
	}
	return virtio.Empty{Quirks: older}
}

// powerOn resets the board with its devices and starts it.
func (m *Machine) powerOn() {
	m.powerOns++
	m.current, m.turn = 0, m.wholeTurn()
	m.monitor.Reset()
	m.board.PowerOn()
}

// KeepBoot replaces what lies in memory at power-on by equal bytes, which the machine
// only reads, and only when it is reset or cloned. The Config it was made of has them, too.
func (m *Machine) KeepBoot(keep func([]byte) []byte) {
	for i := range m.cfg.Boot.Segments {
		g := &m.cfg.Boot.Segments[i]
		g.Data = keep(g.Data)
	}
}

// Translate makes the processors run translated code, which lives in memory with a
// writable view and an executable one at rx. It changes speed and nothing else.
func (m *Machine) Translate(rw []byte, rx uintptr) { m.board.Translate(rw, rx) }

// CanUseMMU reports whether UseMMU makes the machine faster.
func (m *Machine) CanUseMMU() bool { return m.cfg.Arch == core.AMD64 }

// UseMMU has the host's MMU find the pages of a PC's programs. It comes after Translate, and changes speed and nothing else.
func (m *Machine) UseMMU(mmu core.MMU) {
	if b, ok := m.board.(*pc.Board); ok {
		b.UseMMU(mmu)
	}
}

// OnFlush sets a function that gets the part of each code cache that an x86-64 guest's engine has emptied, so that the host can
// have that memory. Other engines flush only a full cache, which fills again.
func (m *Machine) OnFlush(release func(unused []byte)) {
	if b, ok := m.board.(*pc.Board); ok {
		b.OnFlush(release)
	}
}

// ComputeSize is how much memory for code Compute takes.
const ComputeSize = pc.ComputeSize

// Compute gives the processors of a machine with AVX-512, which the host computes for them, memory for that if no code is
// translated. It comes before the first step.
func (m *Machine) Compute(rw []byte, rx uintptr) {
	if b, ok := m.board.(*pc.Board); ok {
		b.Compute(rw, rx)
	}
}

// Stats says what the processors executed, and how, since the machine was made or
// restored. Two copies of a VM differ in it: nothing that the guest sees may follow.
func (m *Machine) Stats() *core.Stats { return m.board.Stats() }

// Singles are the instructions that translated code left to the interpreter one at a time.
func (m *Machine) Singles() []core.Count { return m.board.Singles() }

// Observe makes o hear of translated code as it is made; call it after Translate.
func (m *Machine) Observe(o core.Observer) { m.board.Observe(o) }

// Config returns what the machine was built from.
func (m *Machine) Config() Config { return m.cfg }

// Step is the number of steps executed.
func (m *Machine) Step() event.Step {
	if m.running != nil {
		return m.running.Step()
	}
	return m.step
}

// Time is the time CSR at the current step.
func (m *Machine) Time() event.Ticks { return (*clock)(m).At(m.Step()) }

// Clock returns the clock in force and the step at which it began.
func (m *Machine) Clock() (event.Clock, event.Step) { return m.clock, m.clockAt }

// Exited reports whether the guest has ended, and its code: 0 is power-off.
func (m *Machine) Exited() (code int, ok bool) { return m.exitCode, m.exited }

// Outputs takes the outputs emitted since the last call, in order. A later call reuses the slice.
func (m *Machine) Outputs() []event.Output { return m.outputs.Take() }

// emit numbers an output and stops the processor after the instruction at hand.
func (m *Machine) emit(body event.OutputBody) {
	at := m.step
	if m.running != nil {
		at = m.running.Step() + 1
		m.running.Resample()
	}
	m.lastID++
	m.outputs.Add(event.Output{ID: m.lastID, Step: at, Body: body})
	m.stop = true
}

// pressReset resets the board once the instruction at hand is done.
func (m *Machine) pressReset() {
	m.reset, m.stop = true, true
	if m.running != nil {
		m.running.Resample()
	}
}

// end ends the machine.
func (m *Machine) end(code int) {
	if !m.exited {
		m.uart.Flush()
		m.exited, m.exitCode = true, code
		m.emit(event.Exit{Code: code})
	}
}

// Run executes until a reason to stop, never past step limit. Run(Step())
// changes nothing.
func (m *Machine) Run(limit event.Step) event.Stop { return m.run(limit, limit) }

// RunNear is Run for a limit that nothing depends on: it may stop a few steps before, where
// translated code has come to, for to walk to an exact step costs microseconds. Only that
// code goes on beyond 100,000 steps: others may take a hundred times as long.
func (m *Machine) RunNear(limit event.Step) event.Stop {
	const few = 128 // no block of translated code is longer
	const many = 100_000
	return m.run(min(max(m.step+1, limit-min(limit, few)), m.step+many), limit)
}

// run stops for its limit at a step from near on.
func (m *Machine) run(near, limit event.Step) event.Stop {
	for {
		switch {
		case m.probe.Halted():
			return event.StopProbe
		case m.outputs.Len() > 0:
			return event.StopOutput
		case m.exited:
			return event.StopExit
		case m.held():
			return event.StopReset
		case m.step >= min(near, limit):
			return event.StopLimit
		}
		next, ok := m.pickCPU()
		switch {
		case !ok:
			return event.StopIdle
		case m.step >= m.clock.Limit:
			return event.StopClock
		case m.probe.Turned(next):
			return event.StopProbe
		}
		m.runTurn(next, near, min(limit, m.clock.Limit))
	}
}

// runTurn lets a processor execute up to step limit, or a step from near on, or the end of its
// turn. All that follows from the last step is done here, so that it makes no difference
// where Run was told to stop.
func (m *Machine) runTurn(next int, near, limit event.Step) {
	if next != m.current {
		m.current, m.turn = next, m.wholeTurn()
	}
	if due, ok := m.nextAlarm(); ok {
		limit = max(m.step+1, min(limit, (*clock)(m).StepOf(m.step, due)))
	}
	limit = max(m.step+1, min(limit, m.deferredDue()))
	cpu := m.cpus[m.current]
	cpu.Wake()
	m.stop, m.fresh = false, false
	m.running = cpu
	used, yield := cpu.Run(m.step, uint64(near-m.step), min(uint64(limit-m.step), m.turn))
	m.running = nil
	m.step += event.Step(used)
	m.turn -= used
	m.board.AfterTurn()
	if yield || m.turn == 0 {
		cpu.EndTurn()
		m.uart.Flush()
		m.current, m.turn = (m.current+1)%m.cfg.Harts, m.wholeTurn()
	}
	if m.reset {
		m.uart.Flush()
		m.reset, m.fresh = false, true
		m.powerOn()
	}
	m.ringAlarm()
	m.raiseDeferred()
}

func (m *Machine) wholeTurn() uint64 {
	switch {
	case m.cfg.Harts == 1 && !m.quirk.shortTurns:
		return loneTurn
	case m.cfg.Arch == core.AMD64 && !m.quirk.shortPCTurns:
		return min(pcTurn, pcRotation/uint64(m.cfg.Harts))
	}
	return sharedTurn
}

// pickCPU finds the processor to run: the current one or the next that does not
// wait. It changes nothing.
func (m *Machine) pickCPU() (next int, ok bool) {
	for i := range m.cfg.Harts {
		next = (m.current + i) % m.cfg.Harts
		if m.cpus[next].Wakeable(m.step) {
			return next, true
		}
	}
	return 0, false
}

// ringAlarm lets the board's clock see the time, after whatever moved it.
func (m *Machine) ringAlarm() {
	if due, ok := m.board.NextAlarm(); ok && m.Time() >= due {
		m.board.Ring(m.Time())
	}
	if _, armed := m.monitor.NextAlarm(); armed {
		m.monitor.Ring(m.Time())
	}
}

// NextTimer is the guest time at which an idle machine has something to do by
// itself; ok is false where only an input can wake it.
func (m *Machine) NextTimer() (t event.Ticks, ok bool) {
	t = ^event.Ticks(0)
	for _, h := range m.cpus {
		t = min(t, h.NextTimer())
	}
	if m.native != nil {
		t = m.native.lookAt
	}
	if due, armed := m.nextAlarm(); armed {
		t = min(t, due)
	}
	return t, t != ^event.Ticks(0)
}

// Apply carries out an input at the current step. One that the machine refuses
// changes nothing; the log is then not this machine's.
func (m *Machine) Apply(in event.Input) error {
	if err := m.apply(in); err != nil {
		return err
	}
	for _, h := range m.cpus {
		h.EndTurn() // what a device writes breaks a reservation
	}
	return nil
}

func (m *Machine) apply(in event.Input) error {
	switch in := in.(type) {
	case event.Clock:
		return m.setClock(in)
	case event.Frames:
		if d, ok := m.device(in.Device).(card); ok {
			return d.Receive(in)
		}
	case event.DiskDone:
		if d, ok := m.device(in.Device).(drive); ok {
			return d.Done(in)
		}
	case event.Entropy:
		if d, ok := m.device(in.Device).(*rng.Device); ok {
			return d.Entropy(in)
		}
	case event.ConsoleIn:
		if in.Device == event.UART {
			m.uart.In(in.Data)
			return nil
		}
		if d, ok := m.device(in.Device).(*console.Device); ok {
			return d.In(in)
		}
	case event.Control:
		return m.control(in)
	case event.Medium:
		if d, ok := m.device(in.Device).(*cdrom.Device); ok {
			return m.changeDisc(d, in)
		}
		return m.medium(in)
	case event.Key:
		return m.key(in)
	case event.Pointer:
		return m.point(in)
	}
	return fmt.Errorf("%w: %T", ErrInput, in)
}

func (m *Machine) device(id event.DeviceID) bus.Device {
	if int(id) < len(m.slots) {
		return m.slots[id]
	}
	if id == event.Agent && m.agent != nil {
		return m.agent.Device
	}
	return nil
}

// control carries out what a control entry asks of the machine itself; the
// others concern the pair only.
func (m *Machine) control(c event.Control) error {
	switch c.Op {
	case event.PowerOff:
		m.exited = true
	case event.Reset:
		m.uart.Flush()
		m.reset, m.fresh = false, true
		m.powerOn()
	case event.Link, event.Cable:
		return m.link(c)
	case event.PowerButton:
		m.button.Press()
		if b, ok := m.board.(*pc.Board); ok {
			b.PressButton()
		}
	case event.Resize:
		return m.resize(event.Resized(c.Arg))
	case event.Balloon:
		if c.Arg > m.cfg.RAM {
			return fmt.Errorf("%w: a balloon of %d bytes", ErrInput, c.Arg)
		}
		m.cfg.Balloon = c.Arg
		m.balloon.Want(balloonPages(c.Arg))
	case event.Transmit:
		return m.transmit(c.Arg)
	case event.CPUShare, event.Activate, event.Switch, event.Dismiss, event.Snapshot, event.Frozen:
	default:
		return fmt.Errorf("%w: control operation %d", ErrInput, c.Op)
	}
	return nil
}

// resize makes a disk larger. The Config follows: it describes the board as it is, to
// whoever clones it or boots it again.
func (m *Machine) resize(slot event.DeviceID, capacity uint64) error {
	d, cfg := m.disk(slot)
	if d == nil || capacity < cfg.Capacity {
		return fmt.Errorf("%w: slot %d has no disk that can grow to %d bytes", ErrInput, slot, capacity)
	}
	cfg.Capacity = capacity
	m.describe(slot, cfg)
	d.Resize(capacity)
	return nil
}

// medium fills an empty drive, or empties one that is at rest, or notes that a disk has
// moved, which the guest does not see.
func (m *Machine) medium(in event.Medium) error {
	d, cfg := m.disk(in.Device)
	moved := in.Capacity == cfg.Capacity && in.Capacity > 0 && in.Source != ""
	changed := (in.Capacity == 0) != (cfg.Capacity == 0) && in.Mirror == ""
	if d == nil || cfg.ReadOnly || cfg.Disk.Own() || !moved && !(changed && len(d.Pending()) == 0) {
		return fmt.Errorf("%w: slot %d has no drive that can take a disk of %d bytes", ErrInput, in.Device, in.Capacity)
	}
	cfg.Capacity, cfg.Medium, cfg.Mirror = in.Capacity, in.Source, in.Mirror
	m.describe(in.Device, cfg)
	if changed {
		d.Resize(in.Capacity)
	}
	return nil
}

// SetDiskMode converts the disk in a slot between shared and replicated. The guest does not see
// that, but other outputs are external afterwards. No entry tells of it, so nobody may be following
// this machine's log.
func (m *Machine) SetDiskMode(slot event.DeviceID, mode event.DiskMode) {
	if d, cfg := m.disk(slot); d != nil {
		cfg.Disk = mode
		m.describe(slot, cfg)
		d.SetMode(mode)
	}
}

// disk is the disk in a slot, nil if there is none, and its description.
func (m *Machine) disk(slot event.DeviceID) (hardDisk, Device) {
	if d, ok := m.device(slot).(hardDisk); ok && int(slot) < len(m.cfg.Devices) {
		return d, m.cfg.Devices[slot]
	}
	return nil, Device{}
}

// describe replaces the description of a device.
func (m *Machine) describe(slot event.DeviceID, d Device) {
	m.cfg.Devices = slices.Clone(m.cfg.Devices) // others may have the same
	m.cfg.Devices[slot] = d
}

// PendingDisk lists the disk requests that have no completion, in the order
// they were emitted: what is issued again at go-live (paper §3.4).
func (m *Machine) PendingDisk() []event.DiskRequest {
	var list []event.DiskRequest
	for _, s := range m.slots {
		if d, ok := s.(drive); ok {
			list = append(list, d.Pending()...)
		}
	}
	return list
}

// PendingEntropy lists the entropy requests without an answer.
func (m *Machine) PendingEntropy() []event.EntropyRequest {
	var list []event.EntropyRequest
	for _, s := range m.slots {
		if d, ok := s.(*rng.Device); ok {
			list = append(list, d.Pending()...)
		}
	}
	return list
}

// ConsoleRoom is how many typed bytes a console takes now; more would be lost.
func (m *Machine) ConsoleRoom(id event.DeviceID) int {
	if id == event.UART {
		return m.uart.Room()
	}
	if d, ok := m.device(id).(*console.Device); ok {
		return d.Room()
	}
	return 0
}

// Offloads tells what the driver of a network device takes.
func (m *Machine) Offloads(id event.DeviceID) net.Offloads {
	if d, ok := m.device(id).(card); ok {
		return d.Offloads()
	}
	return net.Offloads{}
}

// LinkUp tells whether the cable of a network device is plugged in.
func (m *Machine) LinkUp(id event.DeviceID) bool {
	d, ok := m.device(id).(card)
	return ok && d.Link()
}

// ButtonDriver is a number of the guest's driver for the power button: another one after the
// guest has booted again, and 0 while it has none.
func (m *Machine) ButtonDriver() uint64 {
	if b, ok := m.board.(*pc.Board); ok {
		return b.ButtonDriver(m.button.Driver())
	}
	return m.button.Driver()
}

// Given tells how many bytes of memory the guest says that it does without; driven is false
// if it has no driver for the balloon.
func (m *Machine) Given() (bytes uint64, driven bool) {
	pages, driven := m.balloon.Given()
	return uint64(pages) * balloon.PageSize, driven
}

// OnRelease sets what is told of parts of memory that the guest has given back, so that the
// host can have them. It must leave them zero.
func (m *Machine) OnRelease(f func(off, n uint64)) { m.ram.OnRelease(f) }

// FramesWait tells whether a network device has frames that its driver has no room for.
func (m *Machine) FramesWait(id event.DeviceID) bool {
	d, ok := m.device(id).(card)
	return ok && d.Waiting()
}

// NetStats counts the frames that a network device has dropped.
func (m *Machine) NetStats(id event.DeviceID) net.Stats {
	if d, ok := m.device(id).(card); ok {
		return d.Stats()
	}
	return net.Stats{}
}

// LastOutput returns the number of the last output emitted.
func (m *Machine) LastOutput() event.OutputID { return m.lastID }

// Describe tells where the processors are, for diagnostics.
func (m *Machine) Describe() string {
	s := fmt.Sprintf("step %d, time %d", m.step, m.Time())
	for _, h := range m.cpus {
		s += "; " + h.Describe()
	}
	return s
}

// Memory copies RAM at a physical address, for signatures and diagnostics.
func (m *Machine) Memory(pa uint64, b []byte) bool { return m.ram.Read(pa, b) }
