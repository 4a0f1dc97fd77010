// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// Nothing connects to these addresses: the tests give the results of the checks.
const (
	testStore  = "store 127.0.0.3:10809"
	testSwitch = "switch 127.0.0.3:7077"
	testExport = "export 127.0.0.3:10809/db"
)

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func second(n int) time.Time { return noon.Add(time.Duration(n) * time.Second) }

// healthCase is a cluster of the hosts a, b and c and the witness w, whose machine also runs a store
// and a switch. The VM db has its copies on a and b.
type healthCase struct {
	failing map[string]string // the hosts whose check fails, by subject
	lost    string            // a host without a lease
	old     string            // a host whose daemon reports no checks
	network string
	trouble string       // of the primary's disk
	full    bool         // that disk has no space
	word    cluster.Word // that the planner gives
}

func (h healthCase) view() *View {
	s := &registry.Snapshot{Alive: map[string]registry.Alive{},
		Nodes: []client.Node{{Name: "a"}, {Name: "b"}, {Name: "c"}, {Name: "w", Address: "127.0.0.3", Witness: true}}}
	v := &View{reports: map[string]*registry.Report{}}
	for _, host := range []string{"a", "b", "c"} {
		report := &registry.Report{}
		for _, subject := range []string{testStore, testSwitch, testExport, "bridge br0", "member w"} {
			check := registry.Check{Subject: subject}
			if strings.Contains(h.failing[subject], host) {
				check.Trouble, check.Since = "broken", noon
			}
			report.Checks = append(report.Checks, check)
		}
		if strings.Contains(h.old, host) {
			report = nil
		}
		if host != h.lost {
			s.Alive[host], v.reports[host] = registry.Alive{Health: report}, report
		}
	}
	spec := client.Spec{Disks: []client.Disk{"nbd://127.0.0.3/db,reads=backup", client.EmptyDrive}, Network: "switch:127.0.0.3:7077?tls-certificates=/pki"}
	if h.network != "" {
		spec.Network = h.network
	}
	i := registry.VMInfo{VM: registry.VM{Name: "db", Power: true, FT: true, Spec: vmspec.Parse(spec)},
		Primary: &client.CopyInfo{Node: "a", State: "running"}, Backup: &client.CopyInfo{Node: "b", State: "protected"}}
	if h.word == cluster.NeedsBackup {
		i.Backup = nil
	}
	sv := SurveyOf(s, noon)
	sv.Describe(&i, Facts{Plan: cluster.Status{Word: h.word}, copies: map[string]registry.Copy{"a": {}, "b": {}}, voters: []string{"a", "b", "w"}, Primary: registry.Copy{Trouble: h.trouble, TroubleSlot: 1, DiskFull: h.full}})
	v.VMs = []registry.VMInfo{i}
	v.Components = sv.Components(v.VMs)
	v.subjects = v.outageSubjects()
	return v
}

// A VM is not protected if the host of either copy lacks its disk or network, and its status names
// the cause. What other hosts see does not matter.
func TestStatusNamesTheCause(t *testing.T) {
	type failing = map[string]string
	const noArbiter = "not protected: no arbiter"
	for name, c := range map[string]struct {
		healthCase
		status, detail string
	}{
		"healthy":                 {healthCase{}, "protected", ""},
		"old daemons":             {healthCase{old: "abc"}, "protected", ""},
		"store":                   {healthCase{failing: failing{testStore: "abc"}}, "not protected: store down", testStore + " on w is down: broken"},
		"store, old daemons":      {healthCase{failing: failing{testStore: "c"}, old: "ab"}, "not protected: store down", testStore + " on w is down: broken"},
		"store from backup":       {healthCase{failing: failing{testStore: "b"}}, "not protected: store down", testStore + " on w is down: b cannot reach it (broken)"},
		"store from the rest":     {healthCase{failing: failing{testStore: "c"}}, "protected", ""},
		"switch":                  {healthCase{failing: failing{testSwitch: "abc"}}, "not protected: switch down", testSwitch + " on w is down: broken"},
		"export":                  {healthCase{failing: failing{testExport: "abc"}}, "not protected: disk down", "disk 0 of db is down: broken"},
		"I/O error":               {healthCase{trouble: "the disk in slot 0 failed to write"}, "not protected: disk down", "disk 0 of db is down: the disk in slot 0 failed to write"},
		"backup's bridge":         {healthCase{failing: failing{"bridge br0": "b"}, network: "tap:db0,bridge=br0,mtu=1400"}, "not protected: bridge down", "bridge br0 on b is down: broken"},
		"another bridge":          {healthCase{failing: failing{"bridge br0": "c"}, network: "tap:db0,bridge=br0"}, "protected", ""},
		"witness":                 {healthCase{failing: failing{"member w": "abc"}, word: cluster.NoArbiter}, noArbiter, "witness w is down: broken"},
		"host":                    {healthCase{lost: "b", word: cluster.NoArbiter}, noArbiter, "host b is down: its daemon has stopped reporting"},
		"clone to a lost host":    {healthCase{lost: "b", word: cluster.IsStarting}, "not protected: needs backup", "host b is down: its daemon has stopped reporting"},
		"bridge without a backup": {healthCase{failing: failing{"bridge br0": "bc"}, network: "tap:db0,bridge=br0", word: cluster.NeedsBackup}, "not protected: bridge down", "bridge br0 on b is down: broken"},
		"unrelated host":          {healthCase{lost: "c"}, "protected", ""},
	} {
		i := c.view().VMs[0]
		if i.Status != c.status || !strings.HasPrefix(i.Detail, c.detail) || (c.detail == "") != (i.Detail == "") || i.Protected != (c.status == "protected") {
			t.Errorf("%s: protected %v, %q, %q; want %q, %q", name, i.Protected, i.Status, i.Detail, c.status, c.detail)
		}
	}
}

// A VM that is paused for space is in a critical state, which names the disk.
func TestFullDiskIsCritical(t *testing.T) {
	i := healthCase{trouble: "no space", full: true}.view().VMs[0]
	if c := i.Conditions[0]; c.Kind != "disk-full" || c.Subject != "0" || c.Severity != client.SeverityCritical || i.Protected {
		t.Errorf("%+v", i.Conditions)
	}
}

// Single points of failure are named by machine.
func TestSinglePoints(t *testing.T) {
	if got, want := fmt.Sprint(healthCase{}.view().VMs[0].SinglePoints), "[w, which has the "+testStore+" and the "+testSwitch+"]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	i := registry.VMInfo{VM: registry.VM{FT: true, Spec: vmspec.Parse(client.Spec{Disks: []client.Disk{"block:/dev/sdz", "nbd://[::1]/x"}})}}
	Survey{}.Describe(&i, Facts{voters: []string{"a"}})
	want := "[::1, which has the store [::1]:10809 the storage behind block:/dev/sdz, which has disk 0 a, which has a vote that etcd needs for its quorum]"
	if got := fmt.Sprint(i.SinglePoints); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// takeEvents empties the log's queue, and describes the events that were in it.
func takeEvents(log *registry.ComponentLog) (list []string) {
	for _, e := range log.Unsent {
		list = append(list, fmt.Sprintf("%s %s @%.0f", e.Kind, e.Subject, e.Time.Sub(noon).Seconds()))
	}
	log.Unsent = nil
	return list
}

// An outage is one event at its start and one at its end, although every host records. What only
// one host sees must last before it counts.
func TestOutageIsOnePairOfEvents(t *testing.T) {
	var log registry.ComponentLog
	recorders := []*Recorder{{Node: "a"}, {Node: "b"}, {Node: "c"}}
	down, partly := healthCase{failing: map[string]string{testStore: "abc"}}, healthCase{failing: map[string]string{testStore: "c"}}
	hostLost := healthCase{lost: "b", word: cluster.NoArbiter}
	for _, step := range []struct {
		at   int
		is   healthCase
		want []string
	}{
		{0, healthCase{}, nil},
		{1, partly, nil},
		{2, healthCase{}, nil},
		{7, partly, nil},
		{8, down, []string{"outage " + testStore + " @0"}},
		{9, down, nil},
		{10, healthCase{old: "abc"}, nil}, // nobody knows
		{11, partly, nil},
		{12, healthCase{}, []string{"recovered " + testStore + " @12"}},
		{20, hostLost, []string{"outage host b @20"}},
		{21, healthCase{lost: "b"}, nil},
		{30, healthCase{}, []string{"recovered host b @30"}},
		{40, partly, nil},
		{45, partly, []string{"outage " + testStore + " @12"}}, // not before the last one ended
	} {
		for _, r := range recorders {
			r.Update(&log, step.is.view(), second(step.at))
		}
		if got := takeEvents(&log); !slices.Equal(got, step.want) {
			t.Errorf("at %d s: got %q, want %q", step.at, got, step.want)
		}
	}
}

// A replicated disk is as healthy as its copies, and a single current copy is a single point of failure.
func TestHealthOfReplicatedDisks(t *testing.T) {
	current, lost := client.DiskCopy{Host: "a", State: client.DiskCurrent}, client.DiskCopy{Host: "a", State: client.DiskCurrent, HostDown: true}
	onB := func(state, trouble string) client.DiskCopy {
		return client.DiskCopy{Host: "b", State: state, Trouble: trouble}
	}
	for name, c := range map[string]struct {
		ft     bool
		copies []client.DiskCopy
		want   string // the disk's state, and the single point of failure
	}{
		"two copies":     {true, []client.DiskCopy{current, onB(client.DiskCurrent, "")}, "up"},
		"flush=one":      {true, []client.DiskCopy{current, onB(client.DiskFollowing, "")}, "up"},
		"resync":         {true, []client.DiskCopy{current, onB(client.DiskSynchronizing, "")}, "degraded, a for now"},
		"failing copy":   {true, []client.DiskCopy{current, onB(client.DiskCurrent, "no space")}, "degraded, a for now"},
		"without FT":     {false, []client.DiskCopy{current}, "up, a"},
		"current lost":   {true, []client.DiskCopy{lost, onB(client.DiskStale, "")}, "down"},
		"new":            {true, nil, "unknown"},
		"new without FT": {false, nil, "unknown, b"},
	} {
		i := registry.VMInfo{VM: registry.VM{Power: true, FT: c.ft, Spec: vmspec.Parse(client.Spec{Disks: []client.Disk{"replicated:3f9c0a51d2e7"}})}, DiskCopies: c.copies}
		sv := Survey{nodes: []client.Node{{Name: "a"}, {Name: "b"}}}
		sv.Describe(&i, Facts{StartsOn: "b"})
		got := i.Health[0].State
		for _, p := range i.SinglePoints {
			if got += ", " + p.Machine; p.Temporary {
				got += " for now"
			}
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
