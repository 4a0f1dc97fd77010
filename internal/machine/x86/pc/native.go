// SPDX-License-Identifier: Apache-2.0

package pc

import (
	"encoding/binary"
	"math"
	"slices"

	"tandem/internal/machine/bus"
	"tandem/internal/machine/mem"
	"tandem/internal/machine/state"
	"tandem/internal/machine/x86/apic"
	"tandem/internal/machine/x86/pc/layout"
)

// Native is the board as the host's processors see it. They have their own local APICs, and all other devices are
// the board's. The board calls nobody: it keeps the interrupts for the processors until they are taken.
type Native struct {
	b *Board
	// VCPUs holds the state of each vCPU when it last stopped, in a form that is the host's affair. It is empty after
	// a reset.
	VCPUs [][]byte

	entry   uint64
	waiting []apic.Message
}

const (
	maxVCPUBytes = 16 << 10
	maxWaiting   = 4096 // more than the devices have vectors
)

// Start is how the first processor enters a kernel in 64-bit mode, with code at selector 0x10 and data at 0x18.
type Start struct {
	RIP, RSI, CR3 uint64
	GDT           uint64 // the address of four descriptors
}

func newNative(b *Board) *Native {
	n := &Native{b: b, VCPUs: make([][]byte, b.cfg.Processors)}
	b.apic.Elsewhere = func(m apic.Message) {
		if len(n.waiting) < maxWaiting && !slices.Contains(n.waiting, m) {
			n.waiting = append(n.waiting, m)
		}
	}
	return n
}

// Native returns the board's side for the host's processors, or nil if its processors are emulated.
func (b *Board) Native() *Native { return b.native }

// Boots counts the resets. When it changes, the processors must begin again, as Start says.
func (n *Native) Boots() uint64 { return n.b.boots }

// Start says how the first processor begins. Without a kernel it begins at the reset vector.
func (n *Native) Start() (s Start, kernel bool) {
	return Start{RIP: n.entry, RSI: layout.BootParams, CR3: pageTables, GDT: descriptors}, n.entry != 0
}

// AccessUnknownMSR notes an access to an MSR that the processors lack, and reports whether the access is to succeed.
func (n *Native) AccessUnknownMSR(index uint32) bool { return n.b.AccessUnknownMSR(index) }

// Access carries out a load or a store of up to 8 bytes, at a port or at an address that is not RAM.
func (n *Native) Access(port bool, at uint64, data []byte, store bool) {
	size, where := len(data), &n.b.memory
	if port {
		where = &n.b.ports
	} else if size&(size-1) != 0 || at&uint64(size-1) != 0 { // devices take only aligned accesses
		n.Access(port, at, data[:size/2], store)
		n.Access(port, at+uint64(size/2), data[size/2:], store)
		return
	}
	var word [8]byte
	if store {
		copy(word[:], data)
		where.Store(at, size, binary.LittleEndian.Uint64(word[:]))
		n.b.AfterTurn()
		return
	}
	v, ok := where.Load(at, size)
	if !ok {
		v = math.MaxUint64
	}
	binary.LittleEndian.PutUint64(word[:], v)
	copy(data, word[:])
}

// TakeInterrupts returns the messages for the local APICs. The slice is valid until a device acts again.
func (n *Native) TakeInterrupts() []apic.Message {
	list := n.waiting
	n.waiting = n.waiting[:0]
	return list
}

// Levels returns what the level-triggered pins of the I/O APIC send. The ends of those interrupts must be reported.
func (n *Native) Levels() (list [apic.Pins]apic.Message) {
	for pin := range list {
		if m := n.b.io.Message(pin); m.Level {
			list[pin] = m
		}
	}
	return list
}

// EndOfInterrupt reports that a processor is done with a level-triggered interrupt.
func (n *Native) EndOfInterrupt(vector uint8) { n.b.apic.OnEOI(vector) }

// External returns the 8259 controllers, which interrupt the first processor.
func (n *Native) External() apic.External { return n.b.wires.pic }

// powerOn does nothing if n is nil.
func (n *Native) powerOn(entry uint64) {
	if n != nil {
		clear(n.VCPUs)
		n.entry, n.waiting = entry, nil
	}
}

func (n *Native) state(c *state.Coder) {
	for i := range n.VCPUs {
		c.Bytes(&n.VCPUs[i], maxVCPUBytes)
	}
	state.U64(c, &n.entry)
	state.List(c, &n.waiting, maxWaiting, func(m *apic.Message) { m.State(c) })
}

// DeviceMemory is RAM as devices must access it.
func (b *Board) DeviceMemory() bus.Memory {
	if b.native != nil {
		return mem.Shared{RAM: b.ram}
	}
	return b.ram
}
