// SPDX-License-Identifier: Apache-2.0

package incident

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"tandem/client"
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
	for _, i := range Of(events).Incidents {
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

// An outage interrupts the protection, also if its start is no longer kept or it has not ended.
func TestOutagesInterruptProtection(t *testing.T) {
	outage := func(second int, kind, subject string) client.Event {
		return client.Event{Time: at(second), Kind: kind, Subject: subject}
	}
	past := Of([]client.Event{change(0, "a", 1, "Syncing", "Protected", ""), outage(5, client.EventRecovered, "store"),
		outage(10, client.EventOutage, "switch"), outage(20, client.EventRecovered, "switch"), outage(30, client.EventOutage, "witness")})
	if want := []client.Period{{From: at(5), To: at(10)}, {From: at(20), To: at(30)}}; !reflect.DeepEqual(past.Protected, want) {
		t.Errorf("it was protected in %v", past.Protected)
	}
}
