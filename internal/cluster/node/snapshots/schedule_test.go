// SPDX-License-Identifier: Apache-2.0

package snapshots

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/snapshot"
)

// A schedule keeps its newest snapshots, and touches none that it has not taken. What a silent host may
// have is not forgotten.
func TestOutdated(t *testing.T) {
	there := func(names ...string) (list []client.SnapshotInfo) {
		for _, name := range names {
			list = append(list, client.SnapshotInfo{Snapshot: client.Snapshot{Name: name}, State: client.SnapshotWhole})
		}
		return list
	}
	taken := []string{"1", "2", "3", "4"}
	for _, c := range []struct {
		there     []client.SnapshotInfo
		silent    bool
		keep      int
		left, old []string
	}{
		{there("1", "2", "by hand", "3", "4"), false, 2, []string{"4", "3"}, []string{"2", "1"}},
		{there("1", "2", "4"), false, 2, []string{"4", "2"}, []string{"1"}},
		{there("1", "2", "4"), true, 2, []string{"4", "3", "2"}, []string{"1"}},
		{there("4"), false, 2, []string{"4"}, nil},
	} {
		left, old := outdated(taken, c.there, c.silent, c.keep)
		var names []string
		for _, s := range old {
			names = append(names, s.Name)
		}
		if !slices.Equal(left, c.left) || !slices.Equal(names, c.old) {
			t.Errorf("%v, silent %v: left %v and old %v, want %v and %v", c.there, c.silent, left, names, c.left, c.old)
		}
	}
}

// Snapshots that were due while the VM was off are not all taken at once.
func TestAfter(t *testing.T) {
	due := time.Date(2026, 12, 1, 2, 0, 0, 0, time.UTC)
	for now, want := range map[time.Duration]time.Duration{-time.Hour: 0, 0: 24 * time.Hour, time.Hour: 24 * time.Hour, 49 * time.Hour: 72 * time.Hour} {
		if got := nextDue(due, 24*time.Hour, due.Add(now)).Sub(due); got != want {
			t.Errorf("%v behind: next is %v behind, want %v", now, got, want)
		}
	}
}

// A snapshot goes only when enough newer ones are at least as safe, and those on one host do not pile up.
func TestOutdatedKeepsSecondCopies(t *testing.T) {
	for _, c := range []struct {
		hosts string // of the snapshots 0, 1 and so on; - is one that is being taken
		keep  int
		old   string
	}{
		{"ab a", 1, ""},
		{"ab a ab", 1, "10"},
		{"ab ab a a a", 1, "320"},
		{"ab ab ab a", 2, "0"},
		{"b a", 1, ""},
		{"a -", 1, ""},
	} {
		var taken []string
		var there []client.SnapshotInfo
		for i, hosts := range strings.Fields(c.hosts) {
			s := client.SnapshotInfo{Snapshot: client.Snapshot{Name: strconv.Itoa(i)}, State: client.SnapshotWhole, Host: hosts[:1], Hosts: strings.Split(hosts, "")}
			if hosts == "-" {
				s.State, s.Host, s.Hosts = client.SnapshotTaking, "a", nil
			}
			taken, there = append(taken, s.Name), append(there, s)
		}
		left, old := outdated(taken, there, false, c.keep)
		var names string
		for _, s := range old {
			names += s.Name
		}
		if names != c.old || len(left)+len(old) != len(taken) {
			t.Errorf("on %s, keeping %d: %q are deleted and %v left, want %q deleted", c.hosts, c.keep, names, left, c.old)
		}
	}
}

// The copies on a silent host count as it has last reported them. If it has never reported, nothing is deleted.
func TestSilentCopies(t *testing.T) {
	list := []client.SnapshotInfo{{Snapshot: client.Snapshot{Name: "1"}, Hosts: []string{"a"}}, {Snapshot: client.Snapshot{Name: "2"}, Hosts: []string{"a"}}}
	silent := []client.Node{{Name: "b"}}
	if addSilentCopies(list, "db", silent, nil) {
		t.Error("the copies of a host without a report are known")
	}
	if !addSilentCopies(list, "db", silent, map[string]registry.Inventory{"b": {"db": {"1"}}}) || len(list[0].Hosts) != 2 || len(list[1].Hosts) != 1 {
		t.Errorf("%+v", list)
	}
}

// A schedule that keeps fewer snapshots, or takes them more often, names those that it would delete early.
func TestLossOfChange(t *testing.T) {
	const day = 24 * 60 * 60
	now, old := time.Now(), registry.Schedule{Every: day, Keep: 7}
	for days := 5; days > 0; days-- {
		old.Taken = append(old.Taken, snapshot.Name(uint64(now.Add(time.Hour-time.Duration(days)*24*time.Hour).UnixMilli())))
	}
	for _, c := range []struct {
		every int64
		keep  int
		want  string
	}{{day, 7, ""}, {day, 5, ""}, {2 * day, 7, ""}, {3600, 7 * 24, ""}, {day, 2, "3 of the 5"}, {7 * day, 1, "4 of the 5"}, {3600, 7, "5 of the 5"}} {
		lost := strings.Join(lossOfChange("db", old, registry.Schedule{Every: c.every, Keep: c.keep}, now), "")
		if (lost == "") != (c.want == "") || !strings.Contains(lost, c.want) {
			t.Errorf("every %d s, keep %d: %q, want %q", c.every, c.keep, lost, c.want)
		}
	}
}
