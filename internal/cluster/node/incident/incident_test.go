// SPDX-License-Identifier: Apache-2.0

package incident

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/availability"
)

func at(seconds int) time.Time { return time.Unix(int64(1e9+seconds), 0) }

func change(second int, node string, epoch uint64, from, to, cause string) client.Event {
	return client.Event{Time: at(second), Node: node, Kind: "state", Epoch: epoch, From: from, To: to, Cause: cause}
}

// Only the stored mark makes a takeover planned, so a power cut just after a test is a failover, and is counted for a day.
func TestTakeovers(t *testing.T) {
	test := change(2, "b", 2, "Fencing", "Live", "primary-lost")
	test.Planned = true
	events := []client.Event{change(0, "a", 1, "Syncing", "Protected", ""), {Time: at(1), Kind: "asked", Epoch: 1, Cause: "test-failover"}, test,
		change(9, "a", 3, "Fencing", "Live", "primary-lost"), change(20, "b", 4, "Fencing", "Live", "handover"),
		change(21, "b", 4, "Protected", "Claiming", "backup-lost"), change(22, "b", 5, "Claiming", "Solo", ""),
		change(30, "b", 5, "Protected", "Claiming", ""), change(31, "b", 6, "Claiming", "Solo", "")} // it has dismissed its backup
	var kinds []client.IncidentKind
	var planned []bool
	for _, i := range read(events).Incidents {
		kinds, planned = append(kinds, i.Kind), append(planned, i.Planned)
	}
	if !slices.Equal(kinds, []client.IncidentKind{client.IncidentTest, client.IncidentFailover, client.IncidentMove, client.IncidentBackupLost}) ||
		!slices.Equal(planned, []bool{true, false, true, false}) {
		t.Errorf("the incidents are %v, planned: %v", kinds, planned)
	}
	for now, want := range map[int]int{60: 1, 86400 + 60: 0} {
		if got := OfCluster(nil, map[string][]client.Event{"db": events}, at(now)).Failovers; got != want {
			t.Errorf("after %d s, %d failovers are counted", now, got)
		}
	}
}

// A server loses its power for eight minutes, and the VM is down for 22 s of them and at a later reset. Its past has the report's outages
// and protected time, although a dead primary leaves no event, and whatever events about components are stored with the VM.
func TestPastAgreesWithReport(t *testing.T) {
	span := func(from, to int, state client.ServiceState, protected bool, cause client.Cause) availability.Span {
		return availability.Span{From: availability.MillisOf(at(from)), To: availability.MillisOf(at(to)), State: state, Protected: protected, Cause: cause}
	}
	record := availability.RecordOf(availability.Day{}, nil, availability.Account{Spans: availability.Timeline{
		span(0, 100, client.StateServed, true, ""), span(100, 122, client.StateDown, false, client.CauseCopiesLost), span(122, 600, client.StateServed, false, ""),
		span(610, 900, client.StateServed, true, ""), span(900, 1005, client.StateDown, false, "guest-silent")}})
	events := []client.Event{change(0, "a", 1, "Syncing", "Protected", ""),
		{Time: at(105), Kind: client.EventOutage, Subject: "host a"}, {Time: at(580), Kind: client.EventRecovered, Subject: "host a"}}
	past, report := Of(events, record, at(1000)), record.Report("db", at(0), at(1000), true)

	var told, reported []client.Period
	for _, i := range past.Incidents {
		told = append(told, client.Period{From: i.Time, To: cmp.Or(i.Ended, at(1000))})
	}
	for _, o := range report.Outages {
		if o.State == client.StateDown {
			reported = append(reported, client.Period{From: o.From, To: o.To})
		}
	}
	same := func(a, b client.Period) bool { return a.From.Equal(b.From) && a.To.Equal(b.To) }
	if len(told) != 2 || !slices.EqualFunc(told, reported, same) || !past.Incidents[1].Ended.IsZero() || past.Incidents[0].Text != "it lost all its copies" {
		t.Errorf("the past has %+v, and the report %v", past.Incidents, reported)
	}
	if want := []client.Period{{From: at(0), To: at(100)}, {From: at(610), To: at(900)}}; !slices.EqualFunc(past.Protected, want, same) || report.Seconds.Protected != 390 {
		t.Errorf("it was protected in %v, and for %v s in the report", past.Protected, report.Seconds.Protected)
	}
}
