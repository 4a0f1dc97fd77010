// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package archive

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"tandem/test/lab"
)

// postgresBesideBucket starts PostgreSQL in the protected VM db, and adds an archive behind a round trip of 50 ms.
func postgresBesideBucket(t *testing.T) (*lab.Lab, *s3Link, *lab.Console) {
	needsS3(t)
	img := lab.Measured(t, lab.PostgresGuest)
	c := lab.NewTwoServers(t, "none")
	s3 := serveBucket(c)
	s3.delay.Store(int64(50 * time.Millisecond))
	c.AddArchive(bucketAddress, "--append-only")
	c.Create("db", img, "--disk", "replicated", "--memory", "384M", "--timeout", "3s")
	con := c.Login("a", "db")
	con.Succeeds(lab.UntilPostgres + "; sync")
	c.Protected("db")
	return c, s3, con
}

// pgbench runs in one protected guest, whose archive is switched off and on. Each pair of runs has the other order than the last.
func TestMeasureArchiveCost(t *testing.T) {
	c, _, con := postgresBesideBucket(t)
	con.Succeeds("pgbench -i -q -s 5 postgres 2>/dev/null; sync")
	tps := regexp.MustCompile(`tps = ([0-9.]+)`)
	load := func() (rate, cpu float64) {
		before := c.CpuTime("a", "b")
		con.TypeLine("pgbench -n -T 5 -c 4 postgres | tail -n 1")
		rate = lab.Must(strconv.ParseFloat(tps.FindStringSubmatch(con.Expect("tps = "))[1], 64))
		return rate, (c.CpuTime("a", "b") - before).Seconds() / rate
	}
	load() // the JIT warms up
	load()
	var speeds, costs []float64
	for round := range 8 {
		rates, cpu := map[string]float64{}, map[string]float64{}
		for i, name := range [][]string{{"none", "offsite"}, {"offsite", "none"}}[round%2] {
			if i == 1 {
				c.Ask("a", "set", "db", "--archive", name)
			}
			if i == 1 && name == "offsite" {
				nextBase(c, "db")
			}
			time.Sleep(time.Second)
			rates[name], cpu[name] = load()
		}
		t.Logf("%.0f transactions a second without the archive, and %.0f with it", rates["none"], rates["offsite"])
		speeds, costs = append(speeds, rates["offsite"]/rates["none"]), append(costs, cpu["offsite"]/cpu["none"])
	}
	t.Logf("between two bases, pgbench -c 4 has %.2f of its speed with an archive (%.2f to %.2f), and the servers use %.2f times the processor time for a transaction",
		lab.Median(speeds), slices.Min(speeds), slices.Max(speeds), lab.Median(costs))

	c.Ask("a", "set", "db", "--archive", "offsite")
	nextBase(c, "db")
	calm, _ := load()
	c.Ask("a", "set", "db", "--start-order", "1000")
	during, _ := load()
	t.Logf("in the 5 s after a base has begun, it has %.2f of its speed before (one run)", during/calm)
}

// What an archive uploads and would lose, while PostgreSQL is idle and under pgbench.
func TestMeasureArchive(t *testing.T) {
	c, s3, con := postgresBesideBucket(t)
	c.Ask("a", "set", "db", "--archive", "offsite")
	c.Archived("a", "db", time.Now())
	first := s3.bytes.Load()
	nextBase(c, "db")
	const rest = time.Minute
	s3.bytes.Store(0)
	s3.requests.Store(0)
	time.Sleep(rest)
	bytes, requests := s3.bytes.Swap(0), s3.requests.Swap(0)
	nextBase(c, "db")
	t.Logf("an idle minute makes %d MB and %d requests a day; a base after it has %.1f MB and %d requests",
		bytes*int64(24*time.Hour/rest)/1e6, requests*int64(24*time.Hour/rest), float64(s3.bytes.Load())/1e6, s3.requests.Load())

	con.Succeeds("pgbench -i -q -s 5 postgres 2>/dev/null; sync")
	nextBase(c, "db")
	s3.bytes.Store(0)
	const sectors = "set -- $(cat /sys/block/vda/stat); echo $7"
	written := c.Count("a", "db", sectors)
	var losses []time.Duration
	var end time.Time
	con.TypeLine("pgbench -n -T 80 -c 4 postgres | tail -n 1")
	time.Sleep(2 * time.Second)
	for began := time.Now(); time.Since(began) < 78*time.Second; time.Sleep(10 * time.Millisecond) {
		losses, end = append(losses, time.Since(time.UnixMilli(s3.saved.Load())).Round(10*time.Millisecond)), time.Now()
	}
	con.Expect("tps = ")
	t.Logf("a fire would lose %v in the median, and %v at most", lab.Median(losses), slices.Max(losses))
	written, logged := (c.Count("a", "db", sectors)-written)*512, s3.bytes.Swap(0)
	took := nextBase(c, "db")
	t.Logf("the first base has %d MB; then the guest wrote %d MB, and the archive got %.1f MB meanwhile, and then a base of %.1f MB in %v",
		first/1e6, written/1e6, float64(logged)/1e6, float64(s3.bytes.Swap(0))/1e6, took)

	began := time.Now()
	out := c.Ask("b", "rewind", "db", "--to", lab.TimeArgument(end), "--as", "past")
	t.Logf("the rewind to the end of the load took %v: %s", time.Since(began).Round(time.Second), out)
}

// Two VMs differ only in the size of a disk that holds 500 MB, of which 20 MB change between two bases.
func TestMeasureArchiveOfLargeDisk(t *testing.T) {
	img := lab.Measured(t, lab.FioGuest)
	c := lab.NewTwoServers(t, "none")
	c.AddArchive(c.Path("vault"))
	for _, size := range []string{"2G", "2T"} {
		vm := "disk" + size
		c.Create(vm, img, "--disk", "replicated", "--disk", "replicated,size="+size, "--ft=false")
		con := c.Login("a", vm)
		con.Succeeds("fio --name=w --filename=/dev/vdb --direct=1 --rw=write --bs=1M --size=500M --refill_buffers >/dev/null")
		began, daemon := time.Now(), c.Daemon(c.VM("a", vm).Primary.Node)
		c.Must(lab.ResetPeak(daemon))
		c.Ask("a", "set", vm, "--archive", "offsite")
		c.Until("a base", 30*time.Minute, func() bool { return !c.VM("a", vm).Archive.Base.IsZero() })
		first := time.Since(began).Round(100 * time.Millisecond)
		var later []time.Duration
		for i := range 3 {
			con.Succeeds(fmt.Sprintf("fio --name=w --filename=/dev/vdb --direct=1 --rw=randwrite --bs=64k --io_size=20M --refill_buffers --norandommap --randseed=%d >/dev/null", i+1))
			later = append(later, nextBase(c, vm))
		}
		t.Logf("a disk of %s: the first base took %v, and a later one %v; the daemon had %d MiB at most", size, first, lab.Median(later), lab.PeakMiB(daemon))
		c.Discard("a", vm)
	}
}
