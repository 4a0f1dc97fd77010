// SPDX-License-Identifier: Apache-2.0

package machine

import (
	"io"

	"tandem/internal/machine/mem"
	"tandem/internal/machine/state"
	"tandem/internal/machine/x86/pc"
)

// A machine with Config.Checkpoints is not replayed. Its backup gets the pages that have changed, and the state.

// checkpointInFlight bounds the data that a disk has in flight, because all of it may be part of one checkpoint.
const checkpointInFlight = 8 << 20

func (m *Machine) prepareCheckpoints() {
	if m.cfg.Checkpoints {
		m.ram.ForCheckpoints()
	}
	if m.cfg.CPU.Exists() {
		m.native = &Native{Native: m.board.(*pc.Board).Native(), m: m}
	}
}

func (m *Machine) diskInFlight() uint64 {
	if m.cfg.Checkpoints {
		return checkpointInFlight
	}
	return 0
}

// RAM returns the machine's memory.
func (m *Machine) RAM() *mem.RAM { return m.ram }

// SaveChanges is SaveState for a reader that has loaded the state before, and has seen all outputs since.
func (m *Machine) SaveChanges(w io.Writer) error {
	c := state.Saver(w).Increment(func(uint8, uint64) []byte { return nil })
	m.visit(c)
	return c.Err()
}

// LoadChanges reads what SaveChanges wrote. The data of pending writes comes from payloads.
func (m *Machine) LoadChanges(r io.Reader, payloads state.Payloads) error {
	c := state.Loader(r).Increment(payloads)
	m.visit(c)
	return c.Err()
}

// FlushConsole emits an unfinished line of the serial console, as Native.Tick does after a while.
func (m *Machine) FlushConsole() { m.uart.Flush() }

// WantsReset reports that a guest on the host's processors has asked for a reset, and waits for that input.
func (m *Machine) WantsReset() bool { return m.reset }

// Held reports that the machine stands at a reset: see HoldAtReset.
func (m *Machine) Held() bool { return m.held() }
