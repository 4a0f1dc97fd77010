// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"fmt"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// serviceCheck is the service port, a --check or a --check-command.
type serviceCheck struct {
	name    string // as the subject of a condition
	title   string // in a sentence
	digest  string // identifies the check's settings and secret; empty for the service port
	overLAN bool
	warns   bool // it has severity=warning, so it does not decide whether the guest serves
}

// serviceChecks are the checks that decide whether the guest serves.
func (ev *vmEvidence) serviceChecks() []serviceCheck {
	return slices.DeleteFunc(ev.allChecks(), func(c serviceCheck) bool { return c.warns })
}

func (ev *vmEvidence) allChecks() (list []serviceCheck) {
	if port := ev.vm.Spec.Service; port != 0 {
		list = append(list, serviceCheck{name: vmspec.PortCheck, title: fmt.Sprintf("port %d", port), overLAN: true})
	}
	for _, c := range ev.vm.Spec.Checks() {
		list = append(list, serviceCheck{name: c.Name, title: "the check " + c.Name, digest: c.Digest() + ev.proof.Secrets[c.Secret].ID,
			overLAN: c.Protocol != vmspec.Command, warns: c.Warns})
	}
	return list
}

func (c serviceCheck) find(o *observer) registry.Finding {
	if c.digest == "" {
		return o.port()
	}
	return o.asked.Check(c.digest)
}

func (o *observer) port() registry.Finding { return o.find(client.TestPort, registry.Segment{}) }

// passingHost returns a host that passes a check, if possible not the primary's. It is nil if none does.
func (ev *vmEvidence) passingHost(c serviceCheck) *observer {
	if o := ev.otherHost(ev.primary, func(o *observer) bool { return c.find(o).Passes() }); o != nil {
		return o
	}
	if c.find(ev.primary).Passes() {
		return ev.primary
	}
	return nil
}

// servesOverLAN returns a yes if the guest passes a check that goes through its network card, and otherwise an empty answer.
func (ev *vmEvidence) servesOverLAN() (a client.Answer) {
	for _, c := range ev.serviceChecks() {
		switch o := ev.passingHost(c); {
		case o == nil, !c.overLAN:
		case o == ev.primary:
			a = yes("it has answered only its own host, "+o.name, c.find(o).At)
		default:
			return yes("it answers host "+o.name, c.find(o).At)
		}
	}
	return a
}

// checkRules find the checks that no host passes, and those that only the guest's own host does.
func (ev *vmEvidence) checkRules() (list []condition.Finding) {
	for _, c := range ev.serviceChecks() {
		o := ev.passingHost(c)
		if o == nil {
			list = append(list, ev.unanswered(ev.failure(c))...)
			continue
		}
		misses := func(other *observer) bool {
			f := c.find(other)
			return f.Unsuccessful() && other.find(client.TestAddress, f.Segment()).Proven()
		}
		provenOnOwnHost := o == ev.primary && c.find(o).Proven()
		if c.digest != "" && provenOnOwnHost && ev.otherHost(o, misses) != nil { // cutOff does this for the service port
			list = append(list, condition.Finding{Kind: condition.PathUnproven, Subject: c.name, Summary: c.title + " passes only on the guest's own host, " + o.name})
		}
	}
	return list
}

// warningRules find the checks that only warn, and that no host passes.
func (ev *vmEvidence) warningRules() (list []condition.Finding) {
	for _, c := range ev.allChecks() {
		if !c.warns || ev.proof.Starting || ev.passingHost(c) != nil {
			continue
		}
		if f := ev.failure(c); !condition.Of(f.Kind).Is(condition.Transient) {
			f.Kind = condition.CheckWarning
			list = append(list, f)
		}
	}
	return list
}

// failure describes a check that no host passes. It uses the most definite result of any host, and prefers the primary's.
func (ev *vmEvidence) failure(c serviceCheck) condition.Finding {
	describe := func(kind client.ConditionKind, what string, f registry.Finding) condition.Finding {
		return condition.Finding{Kind: kind, Subject: c.name, Summary: c.title + " " + what, Evidence: f.Detail}
	}
	var silent, impossible registry.Finding
	untried := false
	for _, o := range slices.Insert(slices.Clone(ev.hosts), 0, ev.primary) {
		switch f := c.find(o); {
		case f.Refused && c.digest != "":
			return describe(condition.CheckFailing, "fails", f)
		case f.Result == client.Failed && (f.Refused || ev.isConclusive(c, o)):
			return describe(condition.CheckFailing, "no longer answers", f)
		case f.Refused:
			return describe(condition.CheckFailing, "refuses connections", f)
		case f.Unsuccessful():
			silent = f
		case f.Result == client.Impossible:
			impossible = f
		case f.Result != "":
			untried = true
		}
	}
	switch {
	case silent.Result != "":
		return describe(condition.CheckSilent, "does not answer the hosts", silent)
	case impossible.Result != "" && !untried:
		f := describe(condition.CheckImpossible, "can't be made", impossible)
		if !c.overLAN {
			f.Variant = condition.CommandNotRun
		}
		return f
	}
	return ev.pending(c.title + " has not answered yet")
}

// isConclusive reports whether a host's failure of a check shows that the service is down. A service that is silent, and does not
// refuse, may be behind a firewall or a router that stops only the hosts. So silence counts only if the service has answered on the
// same direct path before.
func (ev *vmEvidence) isConclusive(c serviceCheck, o *observer) bool {
	f := c.find(o)
	switch {
	case f.Routed, c.overLAN && ev.addressing().pending:
		return false
	case o == ev.primary:
		return f.Steady || !f.Earlier
	}
	return f.Steady && o.find(client.TestAddress, f.Segment()).Proven()
}
