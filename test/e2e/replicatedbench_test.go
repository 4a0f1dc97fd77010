// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/cli/stage"
	"tandem/internal/image"
)

// Measurements of replicated disks, for make trial T=bench-replicated. They print figures and judge none.

// measured prepares a guest, if measurements are asked for.
func measured(t *testing.T, recipe stage.Recipe) (dir string) {
	t.Helper()
	tier.Trial(t)
	return prepared(t, recipe)
}

// prepared returns a copy of the image that a recipe makes.
func prepared(t *testing.T, recipe stage.Recipe) (dir string) {
	t.Helper()
	recipe.Arch = image.DefaultArch()
	g, err := recipe.Make(t.Context(), binary(t), nil)
	if err != nil {
		t.Fatal(err)
	}
	return copyImage(t, g.Image.Dir)
}

func median[T float64 | time.Duration](list []T) T {
	return slices.Sorted(slices.Values(list))[len(list)/2]
}

// pgbench runs in two protected guests in turn: one on a replicated disk, and one on a store.
func TestMeasureReplicatedPostgres(t *testing.T) {
	img := measured(t, postgresGuest)
	c := newTwoServers(t, "none")
	c.start("w", "store", "--listen", c.address("w")+":10809", "--folder", c.path("w", "state"))
	disks := map[string]string{"replicated": "replicated", "store": "nbd://" + c.address("w") + "/pg,size=2G"}
	consoles := map[string]*console{}
	for vm, disk := range disks {
		c.create(vm, img, "--disk", disk, "--memory", "512M", "--timeout", "1s")
		consoles[vm] = c.login("a", vm)
		consoles[vm].ask(untilPostgres+"; pgbench -i -q -s 5 postgres 2>/dev/null; sync; echo filled=$?", "filled=0")
		c.protected(vm)
	}
	tps := regexp.MustCompile(`tps = ([0-9.]+)`)
	for _, clients := range []int{1, 4} {
		rates, ratios := map[string][]float64{}, []float64{}
		for round := range 7 {
			for _, vm := range [][]string{{"replicated", "store"}, {"store", "replicated"}}[round%2] {
				consoles[vm].typeLine(fmt.Sprintf("pgbench -n -T 6 -c %d postgres | tail -n 1", clients))
				rate, err := strconv.ParseFloat(tps.FindStringSubmatch(consoles[vm].expect("tps = "))[1], 64)
				if err != nil || !c.vm("a", vm).Protected {
					c.fatalf("%s was not protected, or: %v", vm, err)
				}
				rates[vm] = append(rates[vm], rate)
			}
			ratios = append(ratios, rates["replicated"][round]/rates["store"][round])
		}
		t.Logf("pgbench -c %d: %.0f transactions a second on the replicated disk, %.0f on the store; ratio %.2f (%.2f to %.2f)",
			clients, median(rates["replicated"]), median(rates["store"]), median(ratios), slices.Min(ratios), slices.Max(ratios))
	}
}

// A server misses 100 MB of writes to a disk of 100 GB that holds 2 GB of data, and comes back.
func TestMeasureReplicatedReturn(t *testing.T) {
	img := measured(t, fioGuest)
	c := newTwoServers(t, "none")
	c.create("db", img, "--disk", "replicated", "--disk", "replicated,size=100G")
	con, jobs := c.login("a", "db"), 0
	fio := func(options string) {
		jobs++
		con.ask(fmt.Sprintf("fio --name=w --filename=/dev/vdb --direct=1 --end_fsync=1 --randseed=%d %s >/dev/null; echo job%d=$?", jobs, options, jobs), fmt.Sprintf("job%d=0", jobs))
	}
	fio("--rw=write --bs=1M --size=2G")
	var times []time.Duration
	for range 3 {
		backup := c.protected("db").Backup.Node
		fio("--rw=write --bs=4k --size=4k")
		time.Sleep(12 * time.Second) // in which both copies forget the earlier changes
		c.powerOff(backup)
		fio("--rw=write --bs=1M --offset=1G --size=100M")
		time.Sleep(6 * time.Second) // the cluster has noticed that the server is down
		began := time.Now()
		c.powerOn(backup)
		c.protected("db")
		times = append(times, time.Since(began).Round(100*time.Millisecond))
	}
	events := c.ask("a", "events", "db")
	compared, _, _ := strings.Cut(events[strings.LastIndex(events, "disk 1 is being resynchronized"):], "\n")
	t.Logf("protected %v after the server was switched on, of %v; %s", median(times), times, compared)
}
