// SPDX-License-Identifier: Apache-2.0

package machine

import (
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
	"tandem/internal/machine/virtio/console"
)

// AgentPort is the name under which QEMU's guest agent looks for its port.
const AgentPort = "org.qemu.guest_agent.0"

func (m *Machine) plugAgent() {
	if m.cfg.Agent {
		m.agent = console.NewPort(event.Agent, AgentPort, m.deviceMemory(), m.board.Line(core.Agent), m.emit, m.quirk.virtio)
		m.board.Plug(core.Agent, "agent", m.agent)
	}
}

// AgentSession changes whenever a program opens the agent's port. It is 0 while the port is closed, or if there is none.
func (m *Machine) AgentSession() uint64 {
	if m.agent == nil {
		return 0
	}
	return m.agent.Session()
}
