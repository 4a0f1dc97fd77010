// SPDX-License-Identifier: Apache-2.0

// Package incident tells a VM's history. Its events say which host ran it when, and what has happened to its copies. When it was
// down or protected comes only from the record of outages, because a server that loses its power leaves no event. It reads no clock.
package incident

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/availability"
	"tandem/internal/cluster/node/records"
	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
	"tandem/internal/host/control"
)

// Of joins a VM's events, which have the oldest first, with its record of outages from the first event to the present.
func Of(events []client.Event, record availability.Record, present time.Time) client.VMPast {
	past := read(events)
	past.Protected = record.Protected(present)
	past.Incidents = append(past.Incidents, record.Incidents(present)...)
	slices.SortStableFunc(past.Incidents, byTime)
	return past
}

func read(events []client.Event) client.VMPast {
	r := reader{VMPast: client.VMPast{Primaries: []client.Tenure{}, Incidents: []client.Incident{}}, noticed: map[string]client.Event{}}
	for _, e := range events {
		r.read(e)
	}
	return r.VMPast
}

func byTime(a, b client.Incident) int { return a.Time.Compare(b.Time) }

type reader struct {
	client.VMPast
	hasBackup bool                    // the primary was last in the state Protected
	noticed   map[string]client.Event // by host: with which its copy has left the pair
	dropping  []client.Event          // about backups that the primary has lost, until its claim has dropped them
}

func (r *reader) read(e client.Event) {
	switch kind := report.EventKind(e.Kind); {
	case kind == report.StateChanged:
		r.stateChanged(e)
	case kind == report.FollowerChanged:
		r.followerChanged(e)
	case e.Cause == records.CauseColdRestart:
		r.add(e, client.IncidentRestart, "on "+e.Node, "All copies were lost, so the guest has booted from its disks.")
	case kind == report.Restarted && e.Epoch != 0:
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
		r.hasBackup = e.To == control.Protected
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
	if r.hasBackup {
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

// componentOutages pairs the cluster's events at the start and at the end of each outage of a component.
func componentOutages(events []client.Event) (list []client.Incident) {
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
	all := client.Incidents{Newest: append([]client.Incident{}, componentOutages(own)...)}
	for vm, events := range vms {
		for _, i := range read(events).Incidents {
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
