// SPDX-License-Identifier: Apache-2.0

package cluster

import "slices"

const (
	// orderWait is how long a VM may delay the VMs with a higher start order, after its own start or a change of its host's
	// state.
	orderWait Tick = 120
	// staleWait is how long a host's reports may be from before a power cut: etcd renews all leases when it starts.
	staleWait Tick = 15
)

// keepOrder postpones the start of a VM while a VM with a lower start order is starting up. The resources of the postponed VM
// stay reserved. A failover is not a start, and never waits.
func (p *planner) keepOrder() {
	var first *VM
	for i := range p.vms {
		if v := &p.vms[i]; p.isStartingUp(v) && (first == nil || v.want.Order < first.Order) {
			first = v.want
		}
	}
	for i := range p.vms {
		v := &p.vms[i]
		comesLater := first != nil && v.starts() && v.want.Order > first.Order
		if comesLater && !v.want.AtOnce {
			v.status.Hold, v.status.Awaited = StartOrder, first.Name
			p.actions = slices.DeleteFunc(p.actions, func(a Action) bool { return a.VM == v.want.Name })
		}
	}
}

// starts reports whether this plan starts the VM.
func (v *vm) starts() bool {
	return (v.todo == StartPrimary || v.todo == ColdRestart) && v.status.Hold == InProgress
}

// isStartingUp reports whether a VM can be expected to answer soon, and is not known to answer now.
func (p *planner) isStartingUp(v *vm) bool {
	if v.want == nil || !v.want.Power || v.want.Deleted || v.status.Hold == GuestOff {
		return false
	}
	within := func(since, wait Tick) bool { return since > 0 && max(p.now-since, since-p.now) < wait }
	var hostChanged Tick
	if v.primary != none {
		hostChanged = p.sites[v.primary].Since
	}
	if v.in.Answers && v.in.Primary.State == Running && p.heard(v.in.Primary) {
		return within(hostChanged, staleWait)
	}
	keepsFailing := v.in.Failures > 2
	return within(hostChanged, orderWait) || !keepsFailing && (v.starts() || within(v.in.Started, orderWait))
}
