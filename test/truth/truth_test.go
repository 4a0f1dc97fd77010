// SPDX-License-Identifier: Apache-2.0

package truth

import (
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"tandem/test/result"
)

var (
	sample = flag.Int("sample", 400, "how many of all scenarios to run; 0 for all")
	seed   = flag.Uint64("seed", 0, "of the sample")
	only   = flag.String("scenario", "", "a scenario to trace")
)

// mostExcused bounds the scenarios in which each blind spot excuses a rule, by the size of the sample.
// Lower a number when a change allows that.
var mostExcused = map[int]map[BlindSpot]int{
	400: {UnaskedService: 9, UnaskedAnswer: 25, UnknownAddress: 12, UntriedFilter: 86, NoThirdParty: 19},
}

// The rules hold at every site, with every fault and pair of faults, whatever happens meanwhile.
func TestRules(t *testing.T) {
	if *only != "" {
		simulate(t, *only, os.Stdout)
		return
	}
	list, combinations := All()
	total := len(list)
	rand.New(rand.NewPCG(*seed, 0)).Shuffle(total, func(i, j int) { list[i], list[j] = list[j], list[i] })
	if *sample > 0 {
		list = slices.Clone(list[:min(*sample, total)])
	}
	results := make([]Result, len(list))
	var wg sync.WaitGroup
	workers := runtime.GOMAXPROCS(0)
	for first := range workers {
		wg.Go(func() {
			for i := first; i < len(list) && (*sample == 0 || *sample > 400 || !t.Failed()); i += workers {
				results[i] = Simulate(list[i], nil)
				if hasCheck := list[i].Port || list[i].Told; hasCheck && i%3 == 0 && results[i].Broken == nil {
					results[i].Broken = Simulate(Automated(list[i], uint64(i)), nil).Broken
				}
				if results[i].Broken != nil {
					t.Error(results[i].Broken)
				}
			}
		})
	}
	if wg.Wait(); *sample > 0 && t.Failed() { // a sample ends at its first failure
		return
	}
	broken, excused, limits := 0, 0, map[BlindSpot]int{}
	for _, r := range results {
		if r.Broken != nil {
			broken++
		}
		excused += min(len(r.Limits), 1)
		for _, b := range r.Limits {
			limits[b]++
		}
	}
	finding := fmt.Sprintf("%d of the %d scenarios for %d combinations of sites and faults ran. %d broke a rule, and %d met a blind spot", len(list), total, combinations, broken, excused)
	for _, b := range slices.Sorted(maps.Keys(limits)) {
		finding += fmt.Sprintf("; %s: %d", b, limits[b])
	}
	finding += "."
	if bounds, known := mostExcused[*sample]; known && *seed == 0 {
		for b, n := range limits {
			if n > bounds[b] {
				t.Errorf("%s now excuses %d scenarios, and used to excuse %d", b, n, bounds[b])
			}
		}
	}
	t.Log(finding)
	if err := result.Add(finding); err != nil {
		t.Error(err)
	}
}

// The scenarios that also run on real daemons end as their file says.
func TestSample(t *testing.T) {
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
	var trace strings.Builder
	simulate(t, "dhcp: dhcp-server start; daemon@a daemon@b; power-cut"+strings.Repeat(";", 80), &trace)
	if n := strings.Count(trace.String(), "it is not known whether db answers"); n != 1 {
		t.Errorf("it was told %d times", n)
	}
}

// A switch that answers from its table, and a router that answers for everybody, change no answer.
func TestAnswersByProxy(t *testing.T) {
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
	r := Simulate(sc, trace)
	if r.Broken != nil {
		t.Fatal(r.Broken)
	}
	return r
}

// A restart is no evidence that a guest without an address has become reachable.
func TestNoAllClearFromRestart(t *testing.T) {
	simulate(t, "tag=none witness=inside dhcp: dhcp-server start; mac-both@b; stop start", nil)
}

// A guest is reset for a fault of its own, and for nothing else.
func TestAutomaticActions(t *testing.T) {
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
		if r := simulate(t, "automatic "+text, nil); [2]int{r.Resets, r.Starts} != want {
			t.Errorf("%s: %d resets and %d starts, want %v", text, r.Resets, r.Starts, want)
		}
	}
}
