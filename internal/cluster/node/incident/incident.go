// SPDX-License-Identifier: Apache-2.0

// Package incident reads a history out of events: which host ran a VM when, when the VM was protected, and what has gone wrong.
// It decides by the events' fields, and only passes their texts on. It reads no clock.
package incident

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/records"
	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
	"tandem/internal/host/control"
)

// Of reads a VM's events, which have the oldest first.
func Of(events []client.Event) client.VMPast {
	r := reader{VMPast: client.VMPast{Primaries: []client.Tenure{}, Protected: []client.Period{}, Incidents: []client.Incident{}}, noticed: map[string]client.Event{}}
	for _, e := range events {
		r.read(e)
	}
	for _, o := range Outages(events) {
		r.Protected = without(r.Protected, client.Period{From: o.Time, To: o.Ended})
		r.Incidents = append(r.Incidents, o)
	}
	slices.SortStableFunc(r.Incidents, byTime)
	return r.VMPast
}

func byTime(a, b client.Incident) int { return a.Time.Compare(b.Time) }

type reader struct {
	client.VMPast
	noticed  map[string]client.Event // by host: with which its copy has left the pair
	dropping []client.Event          // about backups that the primary has lost, until its claim has dropped them
}

func (r *reader) read(e client.Event) {
	switch kind := report.EventKind(e.Kind); {
	case kind == report.StateChanged:
		r.stateChanged(e)
	case kind == report.FollowerChanged:
		r.followerChanged(e)
	case kind == report.GuestExit:
		r.protect(false, e.Time)
	case e.Cause == records.CauseColdRestart:
		r.protect(false, e.Time)
		r.add(e, client.IncidentRestart, "on "+e.Node, "All copies were lost, so the guest has booted from its disks.")
	case kind == report.Restarted && e.Epoch != 0:
		r.protect(false, e.Time)
		r.add(e, client.IncidentRestart, "on "+e.Node, e.Text)
	case kind == report.Restarted, kind == report.Rebooted, kind == report.RebootLoop:
		r.add(e, client.IncidentReboot, "on "+e.Node, e.Text)
	case kind == report.Crashed:
		r.add(e, client.IncidentCrash, "on "+e.Node, e.Text)
	case kind == report.Diverged:
		r.add(e, client.IncidentDivergence, "on "+e.Node, e.Text)
	case e.Cause == records.CauseReset:
		r.add(e, client.IncidentReset, "on request", e.Text)
	}
}

func (r *reader) stateChanged(e client.Event) {
	if e.From == control.Protected || e.To == control.Protected || e.To == control.Live {
		r.protect(e.To == control.Protected, e.Time)
	}
	if slices.Contains([]string{control.Solo, control.Syncing, control.Protected, control.Live}, e.To) {
		r.ran(e)
	}
	live := fmt.Sprintf("the copy on %s went live in epoch %d", e.Node, e.Epoch)
	switch {
	case e.From == control.Replaying, e.From == control.Protected:
		r.noticed[e.Node] = e
	case records.IsFailure(e):
		r.add(e, client.IncidentFailover, live, r.noticed[e.Node].Detail)
	case e.To == control.Live && e.Cause == string(ft.HandedOver):
		r.add(e, client.IncidentMove, fmt.Sprintf("the primary is on %s now, in epoch %d", e.Node, e.Epoch), "The primary handed over: nothing was lost.")
	case e.To == control.Live:
		r.add(e, client.IncidentTest, live, "The primary was killed on request.")
	case e.From == control.Claiming && e.To == control.Solo && r.noticed[e.Node].Cause == string(ft.BackupLost):
		r.add(e, client.IncidentBackupLost, "the primary on "+e.Node+" continued without a backup", r.noticed[e.Node].Detail)
		delete(r.noticed, e.Node)
	}
	if e.To == control.Live {
		r.dropping = nil
	}
}

// followerChanged notes the loss of one of several backups. If none remains, the primary's own change of state is the incident.
func (r *reader) followerChanged(e client.Event) {
	if e.To == control.Claiming && e.Cause == string(ft.BackupLost) {
		r.dropping = append(r.dropping, e)
	}
	if e.To != control.Halted {
		return
	}
	if r.isProtected() {
		r.ran(e)
		for _, lost := range r.dropping {
			r.add(e, client.IncidentBackupLost, fmt.Sprintf("the primary on %s lost the backup on %s, and continued with another", e.Node, cmp.Or(lost.Peer, "another host")), lost.Detail)
		}
	}
	r.dropping = nil
}

func (r *reader) add(e client.Event, kind client.IncidentKind, text, why string) {
	planned := kind == client.IncidentMove || kind == client.IncidentTest || kind == client.IncidentReset
	r.Incidents = append(r.Incidents, client.Incident{Time: e.Time, Kind: kind, Planned: planned, Text: text, Why: why, PauseMillis: e.PauseMillis})
}

// ran notes that the host of an event had the primary.
func (r *reader) ran(e client.Event) {
	last := len(r.Primaries) - 1
	if e.Epoch == 0 || last >= 0 && r.Primaries[last].Epoch >= e.Epoch {
		return
	}
	if last >= 0 {
		r.Primaries[last].To = e.Time
	}
	r.Primaries = append(r.Primaries, client.Tenure{Period: client.Period{From: e.Time}, Host: e.Node, Epoch: e.Epoch})
}

func (r *reader) isProtected() bool {
	return len(r.Protected) > 0 && r.Protected[len(r.Protected)-1].To.IsZero()
}

func (r *reader) protect(protected bool, at time.Time) {
	switch {
	case protected == r.isProtected():
	case protected:
		r.Protected = append(r.Protected, client.Period{From: at})
	default:
		r.Protected[len(r.Protected)-1].To = at
	}
}

// without cuts a gap out of some periods.
func without(periods []client.Period, gap client.Period) []client.Period {
	left := []client.Period{}
	for _, p := range periods {
		if !p.To.IsZero() && !p.To.After(gap.From) || !gap.To.IsZero() && !gap.To.After(p.From) {
			left = append(left, p)
			continue
		}
		if p.From.Before(gap.From) {
			left = append(left, client.Period{From: p.From, To: gap.From})
		}
		if !gap.To.IsZero() && (p.To.IsZero() || gap.To.Before(p.To)) {
			left = append(left, client.Period{From: gap.To, To: p.To})
		}
	}
	return left
}

// Outages pairs the events at the start and at the end of each outage.
func Outages(events []client.Event) (list []client.Incident) {
	open := map[string]int{} // by subject: the index in list
	for _, e := range events {
		switch at, isOpen := open[e.Subject]; {
		case e.Kind == client.EventOutage && !isOpen:
			open[e.Subject] = len(list)
			list = append(list, client.Incident{Time: e.Time, Kind: client.IncidentOutage, Text: e.Subject, Why: e.Text})
		case e.Kind == client.EventRecovered && isOpen:
			list[at].Ended = e.Time
			delete(open, e.Subject)
		case e.Kind == client.EventRecovered: // its start is no longer kept
			list = append(list, client.Incident{Time: events[0].Time, Kind: client.IncidentOutage, Text: e.Subject, Why: e.Text, Ended: e.Time})
		}
	}
	return list
}

// listed is how many incidents of the cluster are listed.
const listed = 10

// OfCluster reads the cluster's own events, and those of its VMs by their names.
func OfCluster(own []client.Event, vms map[string][]client.Event, now time.Time) client.Incidents {
	all := client.Incidents{Newest: append([]client.Incident{}, Outages(own)...)}
	for vm, events := range vms {
		for _, i := range Of(events).Incidents {
			switch {
			case i.Kind == client.IncidentCrash, i.Kind == client.IncidentRestart:
				i.Text = vm + " " + i.Text
				all.Newest = append(all.Newest, i)
			case i.Kind == client.IncidentFailover && now.Sub(i.Time) < 24*time.Hour:
				all.Failovers++
			}
		}
	}
	slices.SortStableFunc(all.Newest, byTime)
	all.Newest = all.Newest[max(0, len(all.Newest)-listed):]
	return all
}
