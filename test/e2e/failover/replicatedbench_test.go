// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"tandem/test/lab"
)

// Measurements of replicated disks, for make trial T=bench-replicated. They print figures and judge none.

// pgbench runs in two protected guests in turn: one on a replicated disk, and one on a store.
func TestMeasureReplicatedPostgres(t *testing.T) {
	img := lab.Measured(t, lab.PostgresGuest)
	c := lab.NewTwoServers(t, "none")
	c.Start("w", "store", "--listen", c.Address("w")+":10809", "--dir", c.Path("w", "state"))
	disks := map[string]string{"replicated": "replicated", "store": "nbd://" + c.Address("w") + "/pg,size=2G"}
	consoles := map[string]*lab.Console{}
	for vm, disk := range disks {
		c.Create(vm, img, "--disk", disk, "--memory", "512M", "--timeout", "1s")
		consoles[vm] = c.Login("a", vm)
		consoles[vm].Ask(lab.UntilPostgres+"; pgbench -i -q -s 5 postgres 2>/dev/null; sync; echo filled=$?", "filled=0")
		c.Protected(vm)
	}
	tps := regexp.MustCompile(`tps = ([0-9.]+)`)
	for _, clients := range []int{1, 4} {
		rates, ratios := map[string][]float64{}, []float64{}
		for round := range 7 {
			for _, vm := range [][]string{{"replicated", "store"}, {"store", "replicated"}}[round%2] {
				consoles[vm].TypeLine(fmt.Sprintf("pgbench -n -T 6 -c %d postgres | tail -n 1", clients))
				rate, err := strconv.ParseFloat(tps.FindStringSubmatch(consoles[vm].Expect("tps = "))[1], 64)
				if err != nil || !c.VM("a", vm).Protected {
					c.Fatalf("%s was not protected, or: %v", vm, err)
				}
				rates[vm] = append(rates[vm], rate)
			}
			ratios = append(ratios, rates["replicated"][round]/rates["store"][round])
		}
		t.Logf("pgbench -c %d: %.0f transactions a second on the replicated disk, %.0f on the store; ratio %.2f (%.2f to %.2f)",
			clients, lab.Median(rates["replicated"]), lab.Median(rates["store"]), lab.Median(ratios), slices.Min(ratios), slices.Max(ratios))
	}
}

// A server misses 100 MB of writes to a disk of 100 GB that holds 2 GB of data, and comes back.
func TestMeasureReplicatedReturn(t *testing.T) {
	img := lab.Measured(t, lab.FioGuest)
	c := lab.NewTwoServers(t, "none")
	c.Create("db", img, "--disk", "replicated", "--disk", "replicated,size=100G")
	con, jobs := c.Login("a", "db"), 0
	fio := func(options string) {
		jobs++
		con.Ask(fmt.Sprintf("fio --name=w --filename=/dev/vdb --direct=1 --end_fsync=1 --randseed=%d %s >/dev/null; echo job%d=$?", jobs, options, jobs), fmt.Sprintf("job%d=0", jobs))
	}
	fio("--rw=write --bs=1M --size=2G")
	var times []time.Duration
	for range 3 {
		backup := c.Protected("db").Backup.Node
		fio("--rw=write --bs=4k --size=4k")
		time.Sleep(12 * time.Second) // in which both copies forget the earlier changes
		c.PowerOff(backup)
		fio("--rw=write --bs=1M --offset=1G --size=100M")
		c.AwaitDown(backup)
		began := time.Now()
		c.PowerOn(backup)
		c.Protected("db")
		times = append(times, time.Since(began).Round(100*time.Millisecond))
	}
	events := c.Ask("a", "events", "db")
	compared, _, _ := strings.Cut(events[strings.LastIndex(events, "disk 1 is being resynchronized"):], "\n")
	t.Logf("protected %v after the server was switched on, of %v; %s", lab.Median(times), times, compared)
}
