// SPDX-License-Identifier: Apache-2.0

package console

import (
	"encoding/binary"
	"slices"

	"tandem/internal/machine/bus"
	"tandem/internal/machine/event"
	"tandem/internal/machine/state"
	"tandem/internal/machine/virtio"
)

// FeatureMultiport adds the control queues, and ports with names (§5.3.3).
const FeatureMultiport = 1 << 1

// The queues after those of port 0, which is reserved for a terminal and never added.
const (
	controlRx = 2 + iota
	controlTx
	portQueues
)

const portID = 1

// Events of control messages (§5.3.6.2).
const (
	deviceReady = 0
	deviceAdd   = 1
	portReady   = 3
	portOpen    = 6
	portName    = 7
)

// Port is a device with a single port that a program in the guest finds by its name. It is no terminal.
type Port struct {
	*Device
	name string

	unsent []uint8 // events for the driver, each at most once
	opens  uint64  // how often a program has opened the port
	open   bool
}

// NewPort returns the device.
func NewPort(id event.DeviceID, name string, mem bus.Memory, line bus.Line, emit bus.Emit, older virtio.Quirks) *Port {
	p := &Port{Device: &Device{slot: id, emit: emit, first: portQueues}, name: name}
	p.Transport = virtio.New(portBackend{backend{p.Device}, p}, mem, line, older, slices.Repeat([]uint16{queueSize}, portQueues+2)...)
	if !older.Strict {
		p.StartAtKick()     // FreeBSD waits until its first message is taken
		p.longWrites = true // Windows sends each write of a program as one chain
	}
	return p
}

// Session numbers the times that a program has opened the port. It is 0 while the port is closed.
func (p *Port) Session() uint64 {
	if !p.open {
		return 0
	}
	return p.opens
}

type portBackend struct {
	backend
	port *Port
}

// Features offers only the ports.
func (b portBackend) Features() uint64 { return FeatureMultiport }

// Config says how many ports there can be.
func (b portBackend) Config() []byte { return []byte{4: portID + 1, 11: 0} }

// StoreConfig ignores emergency writes, which are not offered.
func (b portBackend) StoreConfig(uint64, []byte) {}

// Reset closes the port.
func (b portBackend) Reset() {
	b.backend.Reset()
	b.port.unsent, b.port.open = nil, false
}

// Kick handles the control queues, and passes on those of the port.
func (b portBackend) Kick(queue int) {
	switch {
	case queue >= portQueues:
		b.backend.Kick(queue)
	case queue == controlTx:
		b.Queue(controlTx).Drain(b.takeControl)
		b.Queue(controlTx).Flush()
		fallthrough
	case queue == controlRx:
		if len(b.port.unsent) > 0 {
			b.Queue(controlRx).Drain(b.sendControl)
			b.Queue(controlRx).Flush()
		}
	}
}

func (b portBackend) takeControl(c virtio.Chain) bool {
	var m [8]byte
	if c.Readable.Len() >= uint64(len(m)) && !b.Queue(controlTx).Gather(c, 0, m[:]) {
		return false
	}
	p, le := b.port, binary.LittleEndian
	switch id, what, yes := le.Uint32(m[:]), le.Uint16(m[4:]), le.Uint16(m[6:]) != 0; {
	case what == deviceReady && yes:
		p.unsent = []uint8{deviceAdd}
	case id != portID:
	case what == portReady && yes:
		p.unsent = []uint8{portName, portOpen}
	case what == portOpen:
		p.opens++
		p.open, b.backlog = yes, nil
	}
	b.Queue(controlTx).Push(c, 0)
	return true
}

func (b portBackend) sendControl(c virtio.Chain) bool {
	p := b.port
	m := []byte{portID, 0, 0, 0, p.unsent[0], 0, 1, 0}
	if p.unsent[0] == portName {
		m = append(append(m, p.name...), 0)
	}
	m = m[:min(uint64(len(m)), c.Writable.Len())]
	if !b.Queue(controlRx).Scatter(c, 0, m) {
		return false
	}
	b.Queue(controlRx).Push(c, uint32(len(m)))
	p.unsent = p.unsent[1:]
	return len(p.unsent) > 0
}

// State visits the port too.
func (b portBackend) State(c *state.Coder) {
	b.backend.State(c)
	c.Bytes(&b.port.unsent, 2)
	state.U64(c, &b.port.opens)
	c.Bool(&b.port.open)
}
