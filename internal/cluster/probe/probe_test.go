// SPDX-License-Identifier: Apache-2.0

package probe

import (
	"net/netip"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/control"
)

// A rehearsal fails if it has been failing for some seconds, if it hangs, or if its copy does not answer.
func TestRehearsalFindings(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		attempt control.Attempt
		mute    time.Duration
		want    client.Result
	}{
		"just begun":   {control.Attempt{Age: 1}, 0, client.Pending},
		"fresh":        {control.Attempt{Passed: true, Age: 3}, 0, client.Passed},
		"failed once":  {control.Attempt{Passed: true, Age: 6, Error: "full"}, 0, client.Passed},
		"failing":      {control.Attempt{Passed: true, Age: 9, Error: "full"}, 0, client.Failed},
		"hanging":      {control.Attempt{Passed: true, Age: 20}, 0, client.Failed},
		"never worked": {control.Attempt{Age: 1e300}, 0, client.Failed},
		"mute":         {control.Attempt{Passed: true}, time.Minute, client.Failed},
	} {
		p := Copy{Heard: now.Add(-c.mute), Status: &control.Status{Rehearsal: &control.Rehearsal{Arbiter: &c.attempt}}}
		if list := findingsOf(p, nil, time.Second, now); len(list) != 1 || list[0].Result != c.want {
			t.Errorf("%s: %+v", name, list)
		}
	}
}

// One question that is missed changes nothing, and a test that has never passed has not failed. Time alone makes no result steady.
func TestSeries(t *testing.T) {
	var s series
	now, guest := time.Now(), []registry.Station{{IP: netip.MustParseAddr("10.0.0.50")}}
	for i, c := range []struct {
		answering []registry.Station
		want      client.Result
	}{{nil, client.Pending}, {nil, client.Ignored}, {guest, client.Passed}, {nil, client.Passed}, {guest, client.Passed}, {nil, client.Passed}, {nil, client.Failed}} {
		now = now.Add(time.Second)
		s.note(Outcome{Answering: c.answering}, true, now)
		if f := s.finding(false, now); f.Result != c.want || f.Steady {
			t.Errorf("question %d: %+v", i, f)
		}
	}
	now = now.Add(askSteady)
	for repeated := range 3 {
		if f := s.finding(false, now); f.Steady != (repeated == 2) {
			t.Errorf("repeated %d times: %+v", repeated, f)
		}
		s.note(Outcome{}, true, now)
	}
}

// A machine that takes over an address which the guest has given up is no rival, and neither is one behind the guest's own tap.
func TestRivals(t *testing.T) {
	ip := netip.MustParseAddr("10.0.0.50")
	s := &registry.Snapshot{VMs: []registry.VM{{Name: "db", Power: true, Spec: vmspec.Parse(client.Spec{Network: "tap:db0,bridge=br0"})}}}
	copies := []Copy{{VM: "db", Primary: true, Status: &control.Status{Addresses: []control.CardAddress{{IP: ip}}}}}
	for _, c := range []struct {
		device      string
		keeps, want bool
	}{{"eth0", true, true}, {"eth0", false, false}, {"db0", true, false}} {
		p, found := New(time.Second), false
		for second := range int64(60) {
			now := time.Unix(1e9+second, 0)
			all, questions := p.Step("a", s, copies, now)
			found = found || all["db"].Find(client.TestUnique, registry.Segment{}).Result == client.Failed
			for _, q := range questions {
				if second >= 20 && !c.keeps {
					q.Stations = nil
				}
				p.Note(q, Outcome{Answering: q.Stations}, now)
			}
			if second >= 20 {
				p.Overhear(ARP{LAN: LAN{Bridge: "br0"}, From: registry.Station{MAC: "02:00:00:00:09:99", IP: ip}, Device: c.device}, now)
			}
		}
		if found != c.want {
			t.Errorf("%+v: a rival was found: %v", c, found)
		}
	}
}

// A pass from before a crash or a reset no longer counts, and a guest that keeps resetting without an answer fails all the same.
func TestPassEndsWithBoot(t *testing.T) {
	spec := client.Spec{Network: "tap:db0,bridge=br0", Service: 22, Checks: []string{"tcp:6379,period=1h"}}
	s := &registry.Snapshot{VMs: []registry.VM{{Name: "db", Power: true, Spec: vmspec.Parse(spec)}}, Claims: map[string]registry.Claim{"db": {Node: "a"}},
		Copies: map[string]map[string]registry.Copy{"db": {}}}
	copies := []Copy{{VM: "db", Primary: true, Status: &control.Status{Addresses: []control.CardAddress{{IP: netip.MustParseAddr("10.0.0.50")}}}}}
	p, now := New(time.Second), time.Unix(1e9, 0)
	var evidence registry.Evidence
	pass := func(seconds int, primary registry.Copy, answers bool) {
		s.Copies["db"]["a"] = primary
		for range seconds {
			now = now.Add(time.Second)
			all, questions := p.Step("a", s, copies, now)
			evidence = all["db"]
			for _, q := range questions {
				if !answers {
					q.Stations = nil
				}
				p.Note(q, Outcome{Answering: q.Stations}, now)
			}
		}
	}
	expect := func(when string, want client.Result) {
		t.Helper()
		tests := 0
		for f := range evidence.All {
			if f.Test.AsksGuest() || f.Test == client.TestCheck {
				tests++
				if f.Result != want || f.Earlier != (want == client.Pending) {
					t.Errorf("%s: %+v", when, f)
				}
			}
		}
		if tests != 4 {
			t.Errorf("%s, there are %d tests of the guest", when, tests)
		}
	}
	pass(10, registry.Copy{PowerOns: 1}, true)
	expect("at first", client.Passed)
	pass(1, registry.Copy{PowerOns: 1, Crash: "its kernel panicked"}, false)
	expect("after a crash", client.Pending)
	pass(10, registry.Copy{PowerOns: 2}, true)
	expect("after the next boot", client.Passed)
	pass(1, registry.Copy{PowerOns: 3}, false)
	expect("after a reset", client.Pending)
	for n := range uint64(10) {
		pass(2, registry.Copy{PowerOns: 4 + n}, false)
	}
	expect("in a loop of resets", client.Failed)
}
