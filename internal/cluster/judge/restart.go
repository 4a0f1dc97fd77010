// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// The pause before the cluster restarts a guest again doubles each time.
const (
	firstRebootPause = 5 * time.Minute
	firstStartPause  = 10 * time.Second
	longestPause     = time.Hour
)

// Restart is a reboot or a start that an operator has asked for in advance.
type Restart struct {
	Reboot bool           // or else a start
	Why    string         // completes "because"
	Proof  registry.Proof // that counts it, and is stored before it is done
}

// RestartOf returns the restart that is due for a VM, if there is one. Only the host that has its claim may ask.
func (y Survey) RestartOf(i *client.VMInfo) (Restart, bool) {
	r := Restart{Proof: y.snapshot.Proof(i.VM)}
	pause := firstStartPause
	switch {
	case i.Spec.OnPowerOff == vmspec.Start && poweredOffUnasked(y.snapshot, i.VM):
		r.Why = "its guest has powered off"
	case i.Spec.OnCheckFailure == vmspec.Reboot && i.Primary != nil:
		r.Reboot, pause = true, firstRebootPause
		r.Why = y.findingsOf(i.VM, i.Primary.Node, r.Proof).whyReboot(i.Conditions)
	}

	past := r.Proof.Restarts
	age := y.now.Sub(past.Last).Abs()
	if age > 2*longestPause {
		past.Count = 0
	}
	if past.Count > 0 && age < min(pause<<min(past.Count-1, 16), longestPause) {
		return r, false
	}
	r.Proof.Restarts = registry.Restarts{Count: past.Count + 1, Last: y.now.UTC()}
	return r, r.Why != ""
}

// whyReboot describes a check that keeps failing for a reason inside the guest. It is empty if there is none.
func (t *findings) whyReboot(list client.Conditions) string {
	outside := func(c client.Condition) bool {
		return condition.Of(c.Kind).Is(condition.Outside) && !condition.Accepted(c) && (c.Host == "" || c.Host == t.primary.name)
	}
	if slices.ContainsFunc(list, outside) {
		return ""
	}
	for _, c := range t.serviceChecks() {
		id, f := client.ConditionID(condition.CheckFailing, t.vm.Name, c.name), c.find(t.primary)
		failing := list.Unmuted().Where(func(k client.Condition) bool { return k.ID == id })
		if len(failing) == 0 || f.Result != client.Failed || !f.Overdue || f.Routed {
			continue
		}
		// A guest that has lost its address may only miss its DHCP server. An agent that is silent too rules that out.
		if agentIsSilent := !c.overLAN && !f.Refused; agentIsSilent || !list.Has(condition.GuestSilent, condition.NoAddress) {
			return failing[0].Text()
		}
	}
	return ""
}
