// SPDX-License-Identifier: Apache-2.0

package cluster

import "slices"

const (
	// orderWait is how long a VM may keep those with a higher start order waiting, after its start or a change of its host's state.
	orderWait Tick = 120
	// staleWait is how long a host's reports may be from before a power cut: etcd renews all leases when it starts.
	staleWait Tick = 15
)

// keepOrder takes back the starts of VMs while one with a lower start order is on its way up. Their room stays booked.
// A failover is no start, and never waits.
func (p *planner) keepOrder() {
	var first *VM
	for i := range p.vms {
		if v := &p.vms[i]; p.isComing(v) && (first == nil || v.want.Order < first.Order) {
			first = v.want
		}
	}
	for i := range p.vms {
		if v := &p.vms[i]; first != nil && v.starts() && !v.want.AtOnce && v.want.Order > first.Order {
			v.status.Hold, v.status.Awaited = StartOrder, first.Name
			p.actions = slices.DeleteFunc(p.actions, func(a Action) bool { return a.VM == v.want.Name })
		}
	}
}

// starts reports whether this plan starts the VM.
func (v *vm) starts() bool {
	return (v.todo == StartPrimary || v.todo == ColdRestart) && v.status.Hold == InProgress
}

// isComing reports whether a VM can be expected to answer soon, and is not known to answer now.
func (p *planner) isComing(v *vm) bool {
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
