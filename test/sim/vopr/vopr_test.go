// SPDX-License-Identifier: Apache-2.0

package vopr_test

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/internal/core/world"
	"tandem/internal/machine"
	"tandem/internal/machine/machinetest"
	"tandem/test/result"
	"tandem/test/sim"
	"tandem/test/sim/vopr"
)

var (
	first       = flag.Uint64("seed", 0, "the first seed")
	seeds       = flag.Int("seeds", usualSeeds, "how many seeds to run")
	hours       = flag.Float64("hours", 0, "run seeds until so many hours were simulated")
	long        = flag.Bool("long", false, "clusters that are watched for hours, among few faults")
	checkpoints = flag.Bool("checkpoints", false, "backups get checkpoints, and do not replay")
	bridged     = flag.Bool("bridged", false, "VMs also have cards on bridges, and are moved under numbered frames")
	trace       = flag.Bool("trace", false, "print the whole story")
	storyLines  = flag.Int("story", 80, "lines of a failed seed's story")
)

const usualSeeds = 100

// enough runs must reach all marks.
const enough = 1000

// Whole clusters among faults never break a rule, come to rest when the faults end, and
// reach the rare paths together. A failing seed prints its story.
func TestSeeds(t *testing.T) { runSeeds(t, *seeds, false, *checkpoints) }

// The same with several backups, passive followers and planned moves.
func TestSeveral(t *testing.T) {
	n := *seeds
	if n == usualSeeds {
		n /= 4
	}
	runSeeds(t, n, true, *checkpoints)
}

// The same with checkpoints instead of replay.
func TestCheckpoints(t *testing.T) {
	runSeeds(t, usualSeeds/4, false, true)
	runSeeds(t, usualSeeds/8, true, true)
}

// The same while primaries hold the tie-breaker, and so enter epochs that the arbiter does not know of.
func TestTies(t *testing.T) {
	guest, used := machinetest.Service(t, 2), 0
	for seed := range uint64(*seeds / 4) {
		r := vopr.Run(*first+seed, vopr.Options{Guest: guest, Ties: true})
		if used += r.Marks.Count("a primary used the tie-breaker"); len(r.Broken) > 0 {
			t.Fatalf("seed %d: %v\n%s", r.Seed, r.Broken, strings.Join(r.Story[max(0, len(r.Story)-*storyLines):], "\n"))
		}
	}
	if used == 0 {
		t.Error("no primary has used the tie-breaker")
	}
}

// Two servers with fence devices lose no write, keep a server that can serve, and serve again within the time that they have stated.
func TestFencing(t *testing.T) {
	guest := machinetest.Service(t, 2, "-DTICK=600000000")
	var marks vopr.Marks
	n := *seeds
	if n == usualSeeds {
		n /= 4
	}
	for seed := *first; seed < *first+uint64(n); seed++ {
		r := vopr.Run(seed, vopr.Options{Guest: guest, Fencing: true})
		if marks.Merge(r.Marks); len(r.Broken) > 0 {
			story := strings.Join(r.Story[max(0, len(r.Story)-*storyLines):], "\n")
			t.Fatalf("seed %d: %s\n%s\n\n%s\nrun it again: make trial T=sim FENCING=1 SEED=%[1]d", seed, r.Plan, story, strings.Join(r.Broken, "\n"))
		}
	}
	for _, what := range vopr.Fencing {
		if t.Logf("%9d  %s", marks.Count(what), what); marks.Count(what) == 0 && n > usualSeeds {
			t.Errorf("%q never happened", what)
		}
	}
}

// One seed is one run, also with fence devices.
func TestFencingRepeats(t *testing.T) {
	o := vopr.Options{Guest: machinetest.Service(t, 2, "-DTICK=600000000"), Fencing: true}
	if once, again := vopr.Run(1, o), vopr.Run(1, o); !slices.Equal(once.Story, again.Story) || len(once.Story) == 0 {
		t.Error("one seed gave two runs")
	}
}

// A planned move loses and doubles no frame, on any card and in any VLAN, with one backup or several, and with both engines.
func TestBridged(t *testing.T) {
	defer func(was bool) { *bridged = was }(*bridged)
	*bridged = true
	for _, several := range []bool{true, false} {
		for _, checkpoints := range []bool{true, false} {
			t.Run(fmt.Sprintf("several=%v,checkpoints=%v", several, checkpoints), func(t *testing.T) { runSeeds(t, *seeds/25, several, checkpoints) })
		}
	}
}

func runSeeds(t *testing.T, seeds int, several, checkpoints bool) {
	guest := machinetest.Service(t, 2)
	mode, sometimes := "", vopr.Sometimes
	if several {
		mode, sometimes = " SEVERAL=1", vopr.Several
	}
	if *long {
		mode += " LONG=1"
		guest = machinetest.Service(t, 2, "-DTICK=600000000") // a minute
	}
	if *bridged {
		mode, sometimes = mode+" BRIDGED=1", vopr.Bridged
		guest = machinetest.Service(t, 2, fmt.Sprint("-DECHO_CARDS=", vopr.EchoCards))
	}
	if checkpoints {
		mode += " CHECKPOINTS=1"
	}
	began := time.Now()
	var marks vopr.Marks
	var simulated world.Time
	by := map[world.Time]world.Time{} // the same, by detection timeout
	runs, failed, failovers, restarts, answers := 0, 0, 0, 0, 0
	for seed := *first; ; seed++ {
		if *hours == 0 && runs == seeds || *hours > 0 && simulated >= world.Time(*hours*3600)*sim.Second {
			break
		}
		o := vopr.Options{Guest: guest, Long: *long, Several: several, Bridged: *bridged}
		o.Guest.Harts = 1 + int(seed%4/3)
		o.Guest.Version = machine.Oldest + uint32(seed/4%2)
		if checkpoints {
			o.Guest.Version, o.Guest.Checkpoints = machine.Version, true
		}
		if *trace {
			o.Trace = func(line string) { fmt.Fprintln(os.Stderr, line) }
		}
		r := vopr.Run(seed, o)
		if testing.Verbose() && runs%100 == 99 {
			fmt.Fprintf(os.Stderr, "seed %d, %.2f hours simulated, %.0f s\n", seed, inHours(simulated+r.Time), time.Since(began).Seconds())
		}
		runs++
		simulated += r.Time
		by[r.Timeout] += r.Time
		failovers, restarts, answers = failovers+r.Failovers, restarts+r.Restarts, answers+r.Answers
		marks.Merge(r.Marks)
		if len(r.Broken) > 0 {
			story := r.Story[max(0, len(r.Story)-*storyLines):]
			t.Errorf("seed %d: %s\n%s\n\n%s\nrun it again: make trial T=sim SEED=%d%s", seed, r.Plan, strings.Join(story, "\n"), strings.Join(r.Broken, "\n"), seed, mode)
			if failed++; failed == 5 {
				break
			}
		}
	}
	took := time.Since(began)
	finding := fmt.Sprintf("%d runs had %.1f cluster-hours, %d failovers, %d restarts from disk and %d answers to clients. %d broke an invariant.",
		runs, inHours(simulated), failovers, restarts, answers, failed)
	t.Logf("%s They took %.0f s.", finding, took.Seconds())
	if err := result.Add(finding); err != nil {
		t.Error(err)
	}
	if *long {
		for _, timeout := range slices.Sorted(maps.Keys(by)) {
			t.Logf("%9.2f  hours with a timeout of %d ms", inHours(by[timeout]), timeout/sim.Millisecond)
		}
	}
	for _, what := range sometimes {
		t.Logf("%9d  %s", marks.Count(what), what)
		if marks.Count(what) == 0 && runs >= enough {
			t.Errorf("%q never happened", what)
		}
	}
}

func inHours(t world.Time) float64 { return float64(t) / float64(3600*sim.Second) }
