// SPDX-License-Identifier: Apache-2.0

package replica

import "tandem/internal/machine/event"

// takeAgentRequest hands the guest agent a request. One for which the port has no room is lost, and times out.
func (r *primary) takeAgentRequest() {
	if r.w.Agent == nil {
		return
	}
	if now := r.m.AgentSession(); now != r.agentSession {
		r.agentSession = now
		r.w.Agent.Connect(now)
	}
	if r.agentSession == 0 || r.pace.arrears.owed > 0 { // the rest would be added to a date that the agent sets
		return
	}
	if _, ended := r.m.Exited(); ended {
		return
	}
	if request := r.w.Agent.Read(); len(request) > 0 && len(request) <= r.m.ConsoleRoom(event.Agent) {
		r.wake(true)
		r.record(event.ConsoleIn{Device: event.Agent, Data: request})
	}
}
