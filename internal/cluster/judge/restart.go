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

// This file decides when the cluster reboots or starts a guest by itself. It does so only for a VM whose settings ask for that.
// A wrong reboot loses what the guest has in memory, and can keep a service from ever finishing its recovery.
//
// The rule: a guest is rebooted only if a check keeps failing for a reason inside the guest.
//
//  1. Only the results of the primary's host count, and only if they passed no router. So a fault of the LAN causes no reboot.
//  2. The check has passed before, and has now failed without a break for probe.OverdueTime while the primary let the guest run.
//     A command that the agent does not run counts only if the guest is silent on its network too.
//  3. No condition with the trait Outside applies to the primary's host, unless it is an accepted doubt.
//  4. After a boot, a new primary or the end of such a condition, the checks have passed again or the start timeout is over.
//  5. The check is not muted, which is how an operator announces work.
//
// A guest is started only if it has powered off without a request to the cluster, and the VM is not muted.
//
// Each restart is counted in the proof before it is made, and the pause doubles with the count. So a daemon that crashes in between
// skips a restart, but never repeats one at once. The rule assumes that each hindrance outside the guest has a condition with the trait
// Outside. Rule 6 of test/truth checks the outcome.

// The pause before the cluster restarts a guest again doubles each time.
const (
	firstRebootPause = 5 * time.Minute
	firstStartPause  = 10 * time.Second
	longestPause     = time.Hour
)

// Restart is a reboot or a start that an operator has asked for in advance.
type Restart struct {
	Reboot bool           // false for a start
	Why    string         // completes "because"
	Proof  registry.Proof // counts this restart; the caller stores it first
}

// GraceOf returns a VM's proof with its current grace, and whether that has to be stored. Only the host that has its claim may ask.
//
// A boot, a new primary and the end of a hindrance all begin the grace, because a service may have to recover after each of them.
// The grace ends when all checks have passed since it began.
func (sv Survey) GraceOf(i *registry.VMInfo) (registry.Proof, bool) {
	p, claim := sv.snapshot.Proof(i.VM), sv.snapshot.Claims[i.Name]
	was := p.Grace
	if i.Spec.OnCheckFailure != vmspec.Reboot || i.Primary == nil {
		p.Grace = registry.Grace{}
		return p, p.Grace != was
	}
	ev := sv.evidenceOf(i.VM, claim.Node, p)
	primary := sv.snapshot.Copies[i.Name][claim.Node]
	p.Grace = registry.Grace{Owner: claim.Owner, PowerOns: primary.PowerOns, Hindered: ev.isHindered(i.Conditions)}
	switch g := &p.Grace; {
	case g.Hindered:
	case was.Owner == "" && ev.allPassed(func(f registry.Finding) bool { return f.Passes() }): // resets were turned on for a guest that works
	case was.Hindered || was.Owner != g.Owner || was.PowerOns != g.PowerOns:
		g.Since = sv.now.UTC()
	case !ev.allPassed(func(f registry.Finding) bool { return f.At.After(was.Since) }):
		g.Since = was.Since
	}
	return p, p.Grace != was
}

// isHindered reports whether something outside the guest could make its checks fail.
func (ev *vmEvidence) isHindered(list client.Conditions) bool {
	return slices.ContainsFunc(list, func(c client.Condition) bool {
		concernsPrimary := c.Host == "" || c.Host == ev.primary.name
		return concernsPrimary && condition.Of(c.Kind).Is(condition.Outside) && !condition.Accepted(c)
	})
}

// allPassed reports whether the findings of all checks on the primary's host show a pass.
func (ev *vmEvidence) allPassed(showsPass func(registry.Finding) bool) bool {
	return !slices.ContainsFunc(ev.serviceChecks(), func(c serviceCheck) bool { return !showsPass(c.find(ev.primary)) })
}

// RestartOf returns the restart that is due for a VM, if there is one. Only the host that has its claim may ask.
func (sv Survey) RestartOf(i *registry.VMInfo) (Restart, bool) {
	var r Restart
	r.Proof, _ = sv.GraceOf(i)
	pause := firstStartPause
	switch {
	case i.Spec.OnPowerOff == vmspec.Start && poweredOffUnasked(sv.snapshot, i.VM):
		if !sv.snapshot.Noted.SilencesVM(i.Name, sv.now) {
			r.Why = "its guest has powered off"
		}
	case i.Spec.OnCheckFailure == vmspec.Reboot && i.Primary != nil:
		r.Reboot, pause = true, firstRebootPause
		r.Why = sv.evidenceOf(i.VM, i.Primary.Node, r.Proof).whyReboot(i.Conditions)
	}

	past := r.Proof.Restarts
	age := sv.now.Sub(past.Last).Abs()
	if age > 2*longestPause {
		past.Count = 0
	}
	if past.Count > 0 && age < min(pause<<min(past.Count-1, 16), longestPause) {
		return r, false
	}
	r.Proof.Restarts = registry.Restarts{Count: past.Count + 1, Last: sv.now.UTC()}
	return r, r.Why != ""
}

// whyReboot describes a check that keeps failing for a reason inside the guest. It is empty if there is none.
func (ev *vmEvidence) whyReboot(list client.Conditions) string {
	grace := ev.proof.Grace
	starting := !grace.Since.IsZero()
	if grace.Hindered || starting && ev.now.Sub(grace.Since) < ev.vm.Spec.Timers().Start {
		return ""
	}
	for _, c := range ev.serviceChecks() {
		f := c.find(ev.primary)
		overdue := f.Overdue && (f.Expired || !starting) // a step of the clock can shorten the grace, but not a run of failures
		if !overdue || f.Routed || ev.snapshot.Noted.Silences(condition.CheckFailing, ev.vm.Name, c.name, ev.now) {
			continue
		}
		failing := list.Where(func(other client.Condition) bool {
			return other.Kind == condition.CheckFailing && other.Subject == c.name
		})
		// A reboot does not help a guest whose DHCP server is down. On a routed card, tandem is that server.
		mayLackDHCP := len(ev.network(f.Card).Addresses()) == 0 && list.Has(condition.GuestSilent, condition.NoAddress)
		if len(failing) > 0 && f.Result == client.Failed && !mayLackDHCP {
			return failing[0].Text()
		}
		if f.Result == client.Impossible && slices.Contains(ev.proof.Checks, c.digest) && ev.isSilent(list) {
			return "it answers neither on its network nor through its agent"
		}
	}
	return ""
}

// isSilent reports whether the guest has stopped answering its own host at all of its addresses.
func (ev *vmEvidence) isSilent(list client.Conditions) bool {
	answers := func(in registry.Segment) bool { return ev.addressFinding(in).Passes() }
	return list.Unmuted().Has(condition.GuestSilent) && !slices.ContainsFunc(ev.segments, answers)
}
