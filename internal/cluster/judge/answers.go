// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"fmt"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
)

// Each test of the LAN gives a client.Answer (lan.go). The rules in this file turn those answers into conditions.

func no(why string) client.Answer { return client.Answer{Verdict: client.No, Detail: why} }

func yes(how string, checked time.Time) client.Answer {
	return client.Answer{Verdict: client.Yes, Detail: how, Checked: checked}
}

func unknown(d client.Doubt, why string) client.Answer {
	return client.Answer{Verdict: client.NotKnown, Doubt: d, Detail: why}
}

// segmentName is the subject of a condition about one of the guest's segments.
func segmentName(in registry.Segment) string {
	if in.VLAN != 0 {
		return fmt.Sprintf("card%d.%d", in.Card, in.VLAN)
	}
	return fmt.Sprintf("card%d", in.Card)
}

// lanRules find the segments in which the guest is not reached, or may not be.
func (ev *vmEvidence) lanRules() (list []condition.Finding) {
	for _, in := range ev.segments {
		r := ev.reachIn(in)
		f := condition.Finding{Subject: segmentName(in), Evidence: r.Detail, Host: ev.primary.name, Variant: ev.pathVariant(in)}
		switch {
		case r.Verdict == client.Yes:
			continue
		case r.Verdict == client.No:
			f.Kind, f.Summary = condition.CutOff, "the guest is cut off from "+ev.lanName(in)
			if tap := ev.tap(ev.primary, in.Card); tap.State == client.Down {
				f.Cause, f.Evidence = tap.Subject(), ""
			} else {
				f.Component = client.Subject(client.KindService, ev.vm.Name)
			}
		case r.Doubt == client.DoubtPath:
			f.Kind, f.Summary = condition.PathUnproven, "the guest may be cut off from "+ev.lanName(in)
		default:
			f = ev.pending(r.Detail)
		}
		list = append(list, f)
	}
	return list
}

// blockedRule finds a bridge or a switch that is known to be down between the guest and its clients.
func (ev *vmEvidence) blockedRule(health []client.Component) (list []condition.Finding) {
	for _, c := range health {
		if c.State != client.Down {
			continue
		}
		primaryBridge := client.LeadsToLAN(c.Kind) && c.Host == ev.primary.name
		switchFailsPrimary := c.Kind == client.KindSwitch && ev.checks[c.Subject()][ev.primary.name].Trouble != ""
		if switchFailsPrimary || primaryBridge && !ev.reach().proven {
			list = append(list, condition.Finding{Kind: condition.CutOff, Subject: c.Name, Host: ev.primary.name, Cause: c.Subject(),
				Summary: "the guest is cut off, because " + c.Title() + " is down"})
		}
	}
	return list
}

// takeoverRules find what leaves it unknown whether the backup on a host could take over. partRule finds what is known to be down.
func (ev *vmEvidence) takeoverRules(o *observer) (list []condition.Finding) {
	add := func(kind client.ConditionKind, subject, what, evidence string) {
		list = append(list, condition.Finding{Kind: kind, Subject: subject, Host: o.name, Summary: "the backup on " + o.name + " " + what, Evidence: evidence})
	}
	const untested = "has not finished its first rehearsal"
	if !o.rehearses {
		if ev.snapshot != nil { // without etcd, no other host's reports are known
			add(condition.Unrehearsed, o.name, "reports no rehearsals", "its daemon is stopped")
		}
		return list
	}
	for _, r := range ev.rehearsals(o.name) {
		switch {
		case r.Test == client.TestFrames, r.Result == client.Passed:
		case r.Result == client.Pending:
			add(condition.BackupUntested, o.name, untested, "")
		case r.Test == client.TestLink:
			add(condition.Unrehearsed, o.name+" link", "does not reach its primary's host", r.Detail)
		}
	}
	for _, in := range ev.segments {
		subject := o.name + " " + segmentName(in)
		switch a := ev.rules(in.Card).takeover(o, in); a.Doubt {
		case client.DoubtStarting:
			add(condition.BackupUntested, o.name, untested, "")
		case client.DoubtPending:
			add(condition.BackupTested, o.name, "is being tested", a.Detail)
		case client.DoubtTakeover:
			add(condition.TakeoverUnproven, subject, "may be cut off from "+ev.lanName(in), a.Detail)
			list[len(list)-1].Variant = ev.pathVariant(in)
		case client.DoubtUnrehearsed:
			f := condition.Finding{Kind: condition.Unrehearsed, Subject: subject, Host: o.name, Evidence: a.Detail}
			f.Summary, f.Variant = ev.rules(in.Card).unrehearsed(o.name, in)
			list = append(list, f)
		}
	}
	return list
}

// takeoverProof returns the answer for a backup that has no condition. It is as old as the oldest test that it rests on.
func (ev *vmEvidence) takeoverProof(o *observer) condition.Takeover {
	checked := ev.now
	for _, r := range ev.rehearsals(o.name) {
		if r.Test != client.TestFrames {
			checked = older(checked, r.Passed)
		}
	}
	for _, in := range ev.segments {
		checked = older(checked, ev.rules(in.Card).takeover(o, in).Checked)
	}
	return condition.Takeover{Host: o.name, Answer: yes("the backup on "+o.name+" passes its rehearsals", checked)}
}
