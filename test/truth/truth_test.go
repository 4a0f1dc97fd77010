// SPDX-License-Identifier: Apache-2.0

package truth

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"tandem/internal/base/tier"
	"tandem/internal/cluster/notify"
	"tandem/test/result"
)

var (
	sample = flag.Int("sample", 1, "how many of the LAN's scenarios to run")
	seed   = flag.Uint64("seed", 0, "of the sample, or of the first random scenario")
	seeds  = flag.Uint64("seeds", 3, "how many random scenarios to run; a single one is traced")
	only   = flag.String("scenario", "", "a scenario to trace")
)

// The rules hold at every site, with every fault of the LAN and pair of faults, whatever happens meanwhile.
func TestRules(t *testing.T) {
	if *only != "" {
		simulate(t, *only, os.Stdout)
		return
	}
	list, _ := All()
	rand.New(rand.NewPCG(*seed, 0)).Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	chosen := slices.Clone(list[:min(*sample, len(list))])
	for i, sc := range chosen {
		if hasCheck := sc.Port || sc.Told; hasCheck && i%4 == 3 {
			chosen[i] = Automated(sc, uint64(i))
		}
	}
	simulateAll(t, chosen, fmt.Sprintf("of the %d scenarios of the LAN", len(list)))
}

// simulateAll runs scenarios on all CPUs, and reports the outcome.
func simulateAll(t *testing.T, list []Scenario, what string) {
	var broken, excused atomic.Int64
	var runs errgroup.Group
	runs.SetLimit(runtime.GOMAXPROCS(0))
	for _, sc := range list {
		runs.Go(func() error {
			r := Simulate(t, sc, nil)
			if excused.Add(int64(min(len(r.Limits), 1))); r.Broken != nil {
				broken.Add(1)
				t.Error(r.Broken)
			}
			return nil
		})
	}
	err := runs.Wait()
	finding := fmt.Sprintf("%d %s ran. %d broke a rule, and %d met a blind spot.", len(list), what, broken.Load(), excused.Load())
	t.Log(finding)
	if err := errors.Join(err, result.Add(finding)); err != nil {
		t.Error(err)
	}
}

// Each of these scenarios needs one rule of the status, which a small sample of all scenarios would seldom reach.
func TestRareFaults(t *testing.T) {
	tier.Long(t)
	for name, text := range map[string]string{
		"remembered": ": start; mac@b move; stop start",
		"own-host":   "tag=guest witness=outside told: vlan@a start; failover",
		"barred":     ": start; mac@b move",
		"own-tags":   "tag=guest witness=outside deaf: start; vlan@a",
		"unproven":   "tag=guest witness=outside two-networks told: vlan@a start; failover; return; repair",
		"elsewhere":  "tag=card witness=inside two-networks told evpn: start; address loss-in@a;; repair",
		"duplicate":  ": start; duplicate",
		"unknown":    "port: start; service; stop start",
		"repaired":   "tag=card dhcp deaf told evpn: address start; vlan@b; repair",
		"old-record": "tag=none witness=inside told automatic: start; off@a; off@b off@w on@a dead@a return dead@a; kill@a reboot link-down; repair blip@w split@a; repair return advice",
		"both-alone": "tag=none witness=inside told: start; off@a; off@w off@b on@a dead@a; off@a on@b dead@b; return; advice",
		"boots-late": "tag=none witness=outside dhcp told evpn: start; freeze vlan@a; stop start; power-cut; move; repair",
	} {
		t.Run(name, func(t *testing.T) { simulate(t, text, nil) })
	}
}

// The scenarios that also run with real guests end as their file says.
func TestSample(t *testing.T) {
	tier.Long(t)
	for _, e := range Sample() {
		if states := simulate(t, e.Scenario, nil).States; states[len(states)-1].Summary() != e.End {
			t.Errorf("%s: it ends with %q, want %q", e.Scenario, states[len(states)-1].Summary(), e.End)
		}
	}
}

// A VM that is stopped while it is down gives no all-clear, which rule 4 would catch, and is no longer said to be down.
func TestStopEndsNoOutage(t *testing.T) {
	if states := simulate(t, "port: start; service; stop", nil).States; !states[1].ToldDown || states[2].ToldDown {
		t.Errorf("%+v", states)
	}
}

// An answer that stays unknown is told once, whatever restarts.
func TestUnknownIsToldOnce(t *testing.T) {
	tier.Long(t)
	r := simulate(t, "dhcp: dhcp-server start; daemon@a daemon@b; power-cut"+strings.Repeat(";", 40), nil)
	lacks := func(m notify.Message) bool { return !strings.Contains(m.Title, "it is not known whether db answers") }
	if n := len(slices.DeleteFunc(r.Messages, lacks)); n != 1 {
		t.Errorf("it was told %d times", n)
	}
}

// A switch that answers from its table, and a router that answers for everybody, change no answer.
func TestAnswersByProxy(t *testing.T) {
	tier.Long(t)
	for text, want := range map[string]string{
		"evpn: start; freeze":                               "a unserved no unknown down",
		"proxy-arp: start":                                  "a served yes yes",
		"proxy-arp: start; duplicate":                       "a unserved unknown unknown",
		"told: start; hang":                                 "a unserved no unknown down",
		"told firewall: start; hang":                        "a unserved no unknown down",
		"told tag=card witness=outside: vlan@a mtu@b start": "a unserved unknown no",
		"told: address start":                               "a unserved no unknown down",
		"told firewall: start; duplicate; mute; service":    "a unserved no unknown down",
	} {
		if states := simulate(t, text, nil).States; states[len(states)-1].Summary() != want {
			t.Errorf("%s: it ends with %q, want %q", text, states[len(states)-1].Summary(), want)
		}
	}
}

func simulate(t *testing.T, text string, trace io.Writer) Result {
	t.Helper()
	sc, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	r := Simulate(t, sc, trace)
	if r.Broken != nil {
		t.Error(r.Broken)
	}
	return r
}

// A restart is no evidence that a guest without an address has become reachable.
func TestNoAllClearFromRestart(t *testing.T) {
	simulate(t, "tag=none witness=inside dhcp: dhcp-server start; mac-both@b; stop start", nil)
}

// A guest is reset for a fault of its own, and for nothing else.
func TestAutomaticActions(t *testing.T) {
	tier.Long(t)
	for text, want := range map[string][2]int{
		"told: start; hang":                          {1, 0},
		"port: start; service":                       {1, 0},
		"told: start; hang daemon@a":                 {1, 0},
		"told: start; agent hang":                    {1, 0},
		"told firewall: start; freeze":               {1, 0},
		"told: start; service reboot;":               {0, 0},
		"told: start; service reboot;;;":             {1, 0},
		"told: start; work service;;;;":              {1, 0},
		"told: start; agent;;;;":                     {0, 0},
		"told firewall: start; agent;;;;":            {0, 0},
		"told dhcp: start; dhcp-server;;;;":          {0, 0},
		"told: start; recovery stop start;;;":        {0, 0},
		"told: start; recovery power-cut;;;":         {0, 0},
		"told: start; recovery reboot; failover;;":   {0, 0},
		"told: start; disk;;;;;":                     {0, 0},
		"port: start; recovery disk;;;;; daemon@a;;": {0, 0},
		"told: start; work;;;;;":                     {0, 0},
		"told: start; poweroff":                      {0, 1},
		"told: start; work poweroff":                 {0, 0},
	} {
		t.Run(text, func(t *testing.T) {
			if r := simulate(t, "automatic "+text, nil); [2]int{r.Resets, r.Starts} != want {
				t.Errorf("%d resets and %d starts, want %v", r.Resets, r.Starts, want)
			}
		})
	}
}

// The rules hold whatever happens to the machines, and whatever the operator asks for meanwhile.
func TestSeeds(t *testing.T) {
	if *seeds == 1 {
		simulate(t, Random(*seed).String(), os.Stdout)
		return
	}
	var list []Scenario
	for n := range *seeds {
		list = append(list, Random(*seed+n))
	}
	simulateAll(t, list, "random scenarios")
}
