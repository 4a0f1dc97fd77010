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

// GraceOf returns a VM's proof with its current grace, and whether that has to be stored. Only the host that has its claim may ask.
//
// A boot, a new primary and the end of a hindrance all begin the grace, because a service may have to recover after each of them.
// It ends when all checks have passed since.
func (y Survey) GraceOf(i *client.VMInfo) (registry.Proof, bool) {
	p, claim := y.snapshot.Proof(i.VM), y.snapshot.Claims[i.Name]
	was := p.Grace
	if i.Spec.OnCheckFailure != vmspec.Reboot || i.Primary == nil {
		p.Grace = registry.Grace{}
		return p, p.Grace != was
	}
	t := y.findingsOf(i.VM, claim.Node, p)
	primary := y.snapshot.Copies[i.Name][claim.Node]
	p.Grace = registry.Grace{Owner: claim.Owner, PowerOns: primary.PowerOns, Hindered: t.isHindered(i.Conditions)}
	switch g := &p.Grace; {
	case g.Hindered:
	case was.Owner == "" && t.allPassed(func(f registry.Finding) bool { return f.Passes() }): // resets were turned on for a guest that works
	case was.Hindered || was.Owner != g.Owner || was.PowerOns != g.PowerOns:
		g.Since = y.now.UTC()
	case !t.allPassed(func(f registry.Finding) bool { return f.At.After(was.Since) }):
		g.Since = was.Since
	}
	return p, p.Grace != was
}

// isHindered reports whether something outside the guest could make its checks fail.
func (t *findings) isHindered(list client.Conditions) bool {
	return slices.ContainsFunc(list, func(c client.Condition) bool {
		return condition.Of(c.Kind).Is(condition.Outside) && !condition.Accepted(c) && (c.Host == "" || c.Host == t.primary.name)
	})
}

// allPassed reports whether the findings of all checks on the primary's host show a pass.
func (t *findings) allPassed(shows func(registry.Finding) bool) bool {
	return !slices.ContainsFunc(t.serviceChecks(), func(c serviceCheck) bool { return !shows(c.find(t.primary)) })
}

// RestartOf returns the restart that is due for a VM, if there is one. Only the host that has its claim may ask.
func (y Survey) RestartOf(i *client.VMInfo) (Restart, bool) {
	var r Restart
	r.Proof, _ = y.GraceOf(i)
	pause := firstStartPause
	switch {
	case i.Spec.OnPowerOff == vmspec.Start && poweredOffUnasked(y.snapshot, i.VM):
		if !y.snapshot.Noted.SilencesVM(i.Name, y.now) {
			r.Why = "its guest has powered off"
		}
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
	grace := t.proof.Grace
	starting := !grace.Since.IsZero()
	if grace.Hindered || starting && t.now.Sub(grace.Since) < vmspec.StartTimeout(t.vm.Spec) {
		return ""
	}
	for _, c := range t.serviceChecks() {
		f := c.find(t.primary)
		overdue := f.Overdue && (f.Expired || !starting) // a step of the clock can shorten the grace, but not a run of failures
		if !overdue || f.Routed || t.snapshot.Noted.Silences(condition.CheckFailing, t.vm.Name, c.name, t.now) {
			continue
		}
		failing := list.Where(func(k client.Condition) bool { return k.Kind == condition.CheckFailing && k.Subject == c.name })
		// A guest that has lost its address may only miss its DHCP server, unless that is its own gateway.
		if len(failing) > 0 && f.Result == client.Failed && (t.isRouted(f.Segment()) || !list.Has(condition.GuestSilent, condition.NoAddress)) {
			return failing[0].Text()
		}
		if f.Result == client.Impossible && slices.Contains(t.proof.Checks, c.digest) && t.isSilent(list) {
			return "it answers neither on its network nor through its agent"
		}
	}
	return ""
}

// isSilent reports whether the guest has stopped answering its own host at all of its addresses.
func (t *findings) isSilent(list client.Conditions) bool {
	answers := func(in registry.Segment) bool { return t.addressFinding(in).Passes() }
	return list.Unmuted().Has(condition.GuestSilent) && !slices.ContainsFunc(t.segments, answers)
}
