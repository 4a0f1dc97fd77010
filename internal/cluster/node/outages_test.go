// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"tandem/client"
	"tandem/internal/cluster/availability"
	"tandem/internal/cluster/controller"
)

func (d simulated) report(query url.Values) client.Availability {
	r, err := d.outages.Report(d.Context(), query)
	if d.must(err); len(r.VMs) != 1 {
		d.Fatalf("the report has %d VMs", len(r.VMs))
	}
	return r.VMs[0]
}

func (d simulated) firstDay(vm string) availability.Day {
	stored, err := d.other.Periods(d.Context(), []string{vm}, 0, 0)
	d.must(err)
	return stored[0].First
}

// A VM that has served before and can't start is down in the report, in its incidents, in its history and in its condition, from the same moment on.
func TestOutageIsReportedEverywhere(t *testing.T) {
	simulate(t, 0, func(*controller.Controller) {}, func(d simulated) {
		d.create("db", false)
		time.Sleep(time.Second)
		now := availability.MillisOf(time.Now())
		served := availability.Account{Spans: availability.Timeline{{From: now - availability.Second, To: now, State: client.StateServed}}}
		d.must(d.other.MergeDays(d.Context(), map[string][]availability.Day{"db": served.Days()}))
		time.Sleep(2 * time.Minute)
		s := d.load()
		v := s.VMs[0]
		v.Power, v.Revision = true, v.Revision+1
		d.must(d.other.SaveVM(d.Context(), s, v))
		began := time.Now()
		time.Sleep(5 * time.Minute)
		a := d.report(nil)
		a.Outages = slices.DeleteFunc(a.Outages, func(o client.Outage) bool { return o.State != client.StateDown })
		if len(a.Outages) != 1 || a.Outages[0].From.Sub(began).Abs() > time.Second || !a.Outages[0].Ongoing || a.Seconds.Down < 295 {
			t.Fatalf("%+v", a)
		}
		past, err := d.outages.Past(d.Context(), "db")
		outages := slices.DeleteFunc(past.Incidents, func(i client.Incident) bool { return i.Kind != client.IncidentOutage })
		if d.must(err); len(outages) != 1 || !outages[0].Time.Equal(a.Outages[0].From) || !outages[0].Ended.IsZero() {
			t.Errorf("the incidents have %+v, and the report %+v", outages, a.Outages)
		}
		h, err := d.sampler.History(d.Context(), "db", url.Values{"since": {began.Add(time.Minute).Format(time.RFC3339)}})
		if d.must(err); len(h.Points) < 2 {
			t.Errorf("the history has %+v", h.Points)
		}
		for _, p := range h.Points {
			if share, known := p.Mean["service_answers"]; !known || share != 0 {
				t.Errorf("the history has %+v", p)
			}
		}
		i, _ := d.health.VM("db")
		if since := i.Conditions[0].Since; !since.Equal(a.Outages[0].From) {
			t.Errorf("%s has lasted since %v, and the outage since %v", i.Conditions[0].ID, since, a.Outages[0].From)
		}
	})
}

// A record keeps its newest five years, goes with its VM, and comes back whole from a cluster backup.
func TestRecordOfOutagesIsKept(t *testing.T) {
	simulate(t, 0, func(*controller.Controller) {}, func(d simulated) {
		ctx, today := d.Context(), availability.Midnight(availability.MillisOf(time.Now()))
		d.create("db", false)
		years := availability.Account{Spans: availability.Timeline{{From: today - (availability.KeptDays+9)*availability.OneDay, To: today, State: client.StateServed}},
			Pauses: []availability.Pause{{At: today - 9, Kind: client.PauseFailover, Host: "b", Length: 340}}}
		d.must(d.other.MergeDays(ctx, map[string][]availability.Day{"db": years.Days()}))
		time.Sleep(time.Minute)
		if first := d.firstDay("db"); first.Begins != today-(availability.KeptDays-1)*availability.OneDay {
			t.Errorf("the record begins %d days ago", (today-first.Begins)/availability.OneDay)
		}

		year := url.Values{"days": {"366"}}
		before := d.report(year)
		backup, err := d.backUp(ctx, nil)
		d.must(err)
		d.must(d.other.ForgetVM(ctx, d.load(), "db"))
		if parts, err := d.other.AllDays(ctx, "db"); err != nil || len(parts) > 0 {
			t.Errorf("a deleted VM has a record: %v", err)
		}
		d.create("db", false)
		for _, part := range append(backup.Outages["db"], backup.Outages["db"]...) {
			_, err := d.outages.Restore(ctx, "db", client.OutagesRequest{Part: part})
			d.must(err)
		}
		if after := d.report(year); !reflect.DeepEqual(before, after) || after.Seconds.Served != 365*24*3600 || len(after.Pauses) != 1 {
			t.Errorf("the restored record has %+v, and had %+v", after.Seconds, before.Seconds)
		}
		part := backup.Outages["db"][0]
		if _, err := d.outages.Restore(ctx, "db", client.OutagesRequest{Part: part[:len(part)-9]}); err == nil || !strings.Contains(err.Error(), "use another backup") {
			t.Errorf("a part that is cut off: %v", err)
		}
	})
}

// Two servers that store the same day at the same moment both succeed.
func TestAccountsAreStoredAtOnce(t *testing.T) {
	simulate(t, 0, func(*controller.Controller) {}, func(d simulated) {
		d.create("db", false)
		const rounds = 40
		now := availability.MillisOf(time.Now())
		for round := range uint64(rounds) {
			var servers errgroup.Group
			for server := range uint64(2) {
				account := availability.Account{Pauses: []availability.Pause{{At: now, Epoch: 2*round + server}}}
				servers.Go(func() error {
					return d.other.MergeDays(d.Context(), map[string][]availability.Day{"db": account.Days()})
				})
			}
			d.must(servers.Wait())
		}
		if day := d.firstDay("db"); len(day.Pauses) != 2*rounds {
			d.Errorf("the record has %d pauses", len(day.Pauses))
		}
	})
}
