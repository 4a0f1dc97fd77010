// SPDX-License-Identifier: Apache-2.0

package report

import (
	"context"
	"net/url"
	"slices"
	"strconv"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/availability"
	"tandem/internal/cluster/node/incident"
	"tandem/internal/cluster/registry"
)

const (
	// lateness is how far behind the present a report ends, so that every server has observed the VMs since then.
	lateness = 4 * time.Second
	maxDays  = 366 // of one report
)

// Unstored answers another daemon's question for what this server has not stored yet, by VM.
func (rec *Recorder) Unstored(context.Context) (map[string]track, error) {
	rec.noteEvents()
	rec.mu.Lock()
	defer rec.mu.Unlock()
	all := map[string]track{}
	for vm, t := range rec.tracks {
		all[vm] = *t
	}
	return all, nil
}

// Present is the time up to which the record is complete, in this machine's time zone.
func (rec *Recorder) Present() time.Time {
	return rec.clock.time().Add(-lateness).Truncate(time.Second)
}

// Read returns a period of the records of some VMs, with what the servers have not stored yet.
func (rec *Recorder) Read(ctx context.Context, vms []registry.VM, from, to time.Time) ([]availability.Record, error) {
	c, err := rec.Records.Connected()
	if err != nil {
		return nil, err
	}
	// The servers are asked first. What they store and forget meanwhile is then in etcd.
	own, _ := rec.Unstored(ctx)
	servers := rec.Records.PeersUp(rec.Records.Newest())
	unstored := append(askAll(ctx, rec, servers, "availability", func(all map[string]track) map[string]track { return all }), own)
	var names []string
	for _, v := range vms {
		names = append(names, v.Name)
	}
	stored, err := c.Periods(ctx, names, availability.MillisOf(from), availability.MillisOf(to))
	if err != nil {
		return nil, err
	}
	var list []availability.Record
	for i, v := range vms {
		var accounts []availability.Account
		for _, tracks := range unstored {
			if t := tracks[v.Name]; t.Made.Equal(v.Made) && t.Check() == nil {
				accounts = append(accounts, t.Account)
			}
		}
		list = append(list, availability.RecordOf(stored[i].First, stored[i].Days, accounts...))
	}
	return list, nil
}

// Report answers GET /v1/report. A token that is limited to some VMs gets only those.
func (rec *Recorder) Report(ctx context.Context, query url.Values) (client.Report, error) {
	present, scope, name := rec.Present(), api.Who(ctx).Scope, query.Get("vm")
	from, to, err := periodOf(query.Get("month"), query.Get("days"), present)
	if err != nil {
		return client.Report{}, err
	}
	s, err := rec.Records.Current(ctx)
	if err != nil {
		return client.Report{}, err
	}
	vms := slices.DeleteFunc(slices.Clone(s.VMs), func(v registry.VM) bool {
		wanted := v.Name == name || name == "" && !s.Template(v) && !v.IsTrial()
		return v.Deleted || !wanted || !scope.HasVM(v.Name)
	})
	if name != "" && len(vms) == 0 {
		return client.Report{}, api.NotFound("VM", name)
	}
	list, err := rec.Read(ctx, vms, from, to)
	r := client.Report{From: from, To: to, VMs: []client.Availability{}}
	for i, record := range list {
		r.VMs = append(r.VMs, record.Report(vms[i].Name, from, to, to.Equal(present)))
	}
	return r, err
}

// Past answers GET /v1/vms/NAME/incidents. It reaches back to the oldest event that is kept, and at most as far as one report.
func (rec *Recorder) Past(ctx context.Context, name string) (client.VMPast, error) {
	events, err := rec.Records.Events(ctx, name)
	if err != nil {
		return client.VMPast{}, err
	}
	present := rec.Present()
	v, exists := rec.Records.Newest().VM(name)
	if !exists {
		return incident.Of(events, availability.Record{}, present), nil
	}
	age := maxDays * 24 * time.Hour
	if len(events) > 0 {
		age = min(age, max(0, present.Sub(events[0].Time)))
	}
	list, err := rec.Read(ctx, []registry.VM{v}, present.Add(-age), present)
	if err != nil {
		return client.VMPast{}, err
	}
	return incident.Of(events, list[0], present), nil
}

// periodOf returns a month or the last days, as far as they have passed.
func periodOf(month, days string, present time.Time) (from, to time.Time, err error) {
	const layout = "2006-01"
	year, thisMonth, today := present.Date()
	if days != "" {
		n, err := strconv.Atoi(days)
		switch {
		case month != "":
			return from, to, api.Refuse("give either a month or a number of days, not both")
		case err != nil || n < 1 || n > maxDays:
			return from, to, api.Refuse("%.20q is not a number of days from 1 to %d: for earlier times, give a month", days, maxDays)
		}
		return availability.DayBegins(year, thisMonth, today-n+1, present.Location()), present, nil
	}
	switch month {
	case "":
		from = availability.DayBegins(year, thisMonth, 1, present.Location())
	case "last":
		from = availability.DayBegins(year, thisMonth-1, 1, present.Location())
	default:
		if from, err = time.Parse("2006-1", month); err != nil || from.Year() < 2000 {
			return from, to, api.Refuse("%.20q is not a month: write it like %s, or give last", month, present.Format(layout))
		}
		from = availability.DayBegins(from.Year(), from.Month(), 1, present.Location())
	}
	if from.After(present) {
		return from, to, api.Refuse("the month %s has not begun: give %s or an earlier one", from.Format(layout), present.Format(layout))
	}
	to = availability.DayBegins(from.Year(), from.Month()+1, 1, from.Location())
	if to.After(present) {
		to = present
	}
	return from, to, nil
}
