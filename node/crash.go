// SPDX-License-Identifier: Apache-2.0

package node

import (
	"tandem/host/control"
	"tandem/vmspec"
)

// KindGuest is the kind of component that stands for a VM's operating system. It is listed only while
// the guest is known to have crashed, because nothing shows that a guest is well.
const KindGuest = "guest"

// statusCrashed is the status of a VM whose guest is down.
const statusCrashed = "not protected: guest crashed"

// crashOf is what a copy reports about crashes; nothing, if it is of an older release.
func crashOf(s control.Status) control.Crash {
	if s.Crash == nil {
		return control.Crash{}
	}
	return *s.Crash
}

// addCrash marks a VM whose primary reports that the guest is down, for the given reason.
func addCrash(i *VMInfo, reason string) {
	if reason == "" {
		return
	}
	c := Component{Kind: KindGuest, Name: i.Name, State: Down, Detail: reason}
	i.Health = append(i.Health, c)
	i.Protected, i.Status = false, statusCrashed
	i.Detail = joined(c.String(), "tandem console "+i.Name+" shows its last messages", i.Detail)
}

// passCrashPolicy gives a running copy the policy in its VM's record, if it has another one.
func (n *Node) passCrashPolicy(p *process, status control.Status) {
	if status.Crash == nil {
		return
	}
	reset := status.Crash.Resets
	n.mu.Lock()
	if n.snap != nil {
		if v, ok := n.snap.VM(p.VM); ok {
			reset = v.Spec.OnCrash == vmspec.OnCrashReset
		}
	}
	n.mu.Unlock()
	if reset == status.Crash.Resets {
		return
	}
	if err := p.client.SetResetOnCrash(reset); err != nil {
		n.opt.Log.Debug("cannot change a copy's --on-crash yet", "vm", p.VM, "err", err)
	}
}
