// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/cli/stage"
	"tandem/internal/host/control"
	"tandem/test/lab"
)

// These trials use the sizes of real servers. They fail if a write is lost or a step never ends, and only report times.

var loadedGuest = stage.Recipe{Name: "redis-fio", Packages: []string{"redis-server", "fio"}, Size: 512 << 20, Prepare: lab.OpenRedis}

// newLargeServers is NewTwoServers with much memory and disk space.
func newLargeServers(t *testing.T, network string) *lab.Lab {
	t.Helper()
	tier.Trial(t)
	l := lab.New(t, lab.ThreeMachines...)
	offer := []string{"--memory", "32G", "--cpus", "8"}
	l.DriveSize, l.Flags["a"], l.Flags["b"] = "100G", offer, offer
	l.Equip(network)
	l.Found(lab.Network, lab.ThreeMachines...)
	return l
}

// timed returns how long some work takes.
func timed(work func()) time.Duration {
	began := time.Now()
	work()
	return time.Since(began)
}

// awaitProtection is protected for a VM that may need long. It logs the progress.
func awaitProtection(l *lab.Lab, vm string) client.VMInfo {
	l.T.Helper()
	logged := time.Now()
	l.Until(vm+" is protected", 15*time.Minute, func() bool {
		v := l.VM("w", vm)
		if time.Since(logged) > 20*time.Second {
			logged = time.Now()
			l.T.Logf("%s: %s: %s", logged.Format(time.TimeOnly), v.Status, v.Detail)
		}
		return v.Protected
	})
	return l.Protected(vm)
}

// A guest rewrites most of its memory and 1 GiB of its disk as fast as it can, with data that cannot be compressed.
// It gets a backup over 1 Gbit/s, and then the primary's server loses power.
func TestSizeBusyGuest(t *testing.T) {
	for _, mib := range []int{512, 8192} {
		t.Run(fmt.Sprint(mib), func(t *testing.T) {
			t.Setenv("TMPDIR", "/dev/shm") // or the two servers would wait for one drive
			c := newLargeServers(t, lab.LANNetwork)
			for _, host := range []string{"a", "b"} {
				c.Run("tc", "-n", c.NS(host), "qdisc", "add", "dev", "eth0", "root", "tbf", "rate", "1gbit", "burst", "256kb", "latency", "20ms")
			}
			c.Create("db", lab.Prepared(t, loadedGuest), "--ft=false", "--memory", fmt.Sprint(mib, "M"), "--disk", "replicated", "--disk", "replicated,size=1G")
			con := c.Login("a", "db")
			con.Succeeds("mount -t tmpfs -o size=100%,huge=always none /mnt")
			memory := fmt.Sprintf("--name=memory --filename=/mnt/data --size=%dM --fallocate=none", mib*15/16-256)
			const disk, how = "--name=disk --filename=/dev/vdb --direct=1 --ioengine=libaio --iodepth=4", "fio --rw=write --bs=1M --thread "
			con.Succeeds(how + memory + " " + disk + " >/dev/null")
			con.TypeLine(how + "--time_based --runtime=1h " + memory + " " + disk + " >/dev/null &")
			w := lab.StartCalm(c.Durable())
			time.Sleep(10 * time.Second)
			usual := w.Gap()

			c.Ask("a", "ft", "enable", "db")
			var v client.VMInfo
			took := timed(func() { v = awaitProtection(c, "db") })
			cloning := w.Gap()
			time.Sleep(10 * time.Second)
			protected := w.Gap()
			t.Log(c.Ask("a", "events", "db"))
			if now := c.VM("w", "db"); !now.Protected || now.Epoch != v.Epoch {
				c.Fatalf("the VM did not keep its backup: %s: %s", now.Status, now.Detail)
			}
			before := w.Answers()
			c.PowerOff(v.Primary.Node)
			c.Until("the client is answered again", time.Minute, func() bool { return w.Answers() > before+100 || w.Failed() != nil })
			failover := w.Gap()
			if _, err := w.End(); err != nil {
				c.Fatalf("%v", err)
			}
			lab.Report(t, "With %d MiB, the VM was protected after %s. The client's longest wait was %s before that, %s meanwhile, %s afterwards, and %s in the failover.",
				mib, lab.Spell(took), lab.Spell(usual), lab.Spell(cloning), lab.Spell(protected), lab.Spell(failover))
		})
	}
}

// A server returns after it has missed 100 MB of writes, and then the disk is verified and a snapshot is taken.
func TestSizeLargeDisk(t *testing.T) {
	for _, disk := range []struct {
		size string
		data int // GiB
	}{{"2G", 1}, {"2T", 1}, {"2T", 20}} {
		t.Run(fmt.Sprint(disk.size, "-", disk.data), func(t *testing.T) {
			c := newLargeServers(t, "none")
			c.Create("db", lab.Prepared(t, loadedGuest), "--disk", "replicated", "--disk", "replicated,size="+disk.size, "--timeout", "2s", "--hang-timeout", "2m")
			con := c.Login("a", "db")
			v := awaitProtection(c, "db")
			// The data lie all over the disk, in pieces of 64 MiB.
			const fio = "fio --name=w --filename=/dev/vdb --direct=1 --end_fsync=1 --rw=write --bs=1M --ioengine=libaio --iodepth=4 "
			con.Succeeds(fmt.Sprintf("step=$(($(cat /sys/block/vdb/size) / 2048 / %d))", disk.data*16))
			for gib := range disk.data {
				con.Succeeds(fio + fmt.Sprintf("--offset=$((%d * step))M --io_size=1G --zonemode=strided --zonesize=64M --zoneskip=$((step - 64))M >/dev/null", gib*16))
			}
			time.Sleep(12 * time.Second) // in which both copies forget those changes
			primary, backup := v.Primary.Node, v.Backup.Node
			c.Must(lab.ResetPeak(c.PID(primary, "db")))
			c.PowerOff(backup)
			con.Succeeds(fio + "--size=100M >/dev/null")
			c.AwaitDown(backup)

			returned := timed(func() { c.PowerOn(backup); awaitProtection(c, "db") })
			verified := timed(func() { t.Log(c.Ask("a", "disk", "verify", "db", "--rate", "10G")) })
			saved := timed(func() { t.Log(c.Ask("a", "snapshot", "create", "db")) })
			lab.Report(t, "A disk of %siB with %d GiB of data: the server's return took %s, a verification %s and a snapshot %s. A copy of the VM used %d MiB at most, and a daemon %d MiB.",
				disk.size[:1]+" "+disk.size[1:], disk.data, lab.Spell(returned), lab.Spell(verified), lab.Spell(saved),
				max(lab.PeakMiB(c.PID("a", "db")), lab.PeakMiB(c.PID("b", "db"))), max(lab.PeakMiB(c.Daemon("a")), lab.PeakMiB(c.Daemon("b"))))
		})
	}
}

// Thirty VMs have a client each, which writes once a second. One server loses power, and returns.
func TestSizeManyVMs(t *testing.T) {
	const count = 30
	c := newLargeServers(t, lab.LANNetwork)
	img := lab.CopyImage(t, lab.Must(lab.SmallRedis()))
	for i := range count {
		startNumbered(c, img, i)
	}
	var writers []*lab.Writer
	for i := range count {
		writers = append(writers, lab.StartRestful(c.DatabaseAt(numberedAddress(i)+":6379"), func(int) time.Duration { return time.Second }))
		time.Sleep(time.Second / count) // so that some client asks at any moment
	}
	daemon := client.NewClient(c.Path("w", "run"))
	var list []client.VMInfo
	allProtected := func() bool {
		list, _ = daemon.VMs(t.Context())
		return len(list) == count && !slices.ContainsFunc(list, func(v client.VMInfo) bool { return !v.Protected })
	}
	waits := func() (s lab.Spread) {
		for i, w := range writers {
			if err := w.Failed(); err != nil {
				c.Fatalf("vm%d: %v", i, err)
			}
			s = append(s, w.Gap())
		}
		return s
	}
	c.UntilEvery("all VMs are protected", 10*time.Minute, 500*time.Millisecond, allProtected)
	waits()
	const calm = 10 * time.Second
	used := lab.CPUTime(c.Daemon("a"))
	time.Sleep(calm)
	used = lab.CPUTime(c.Daemon("a")) - used
	t.Logf("before the power cut, the clients waited %s", waits().Summary())
	primaries := slices.DeleteFunc(slices.Clone(list), func(v client.VMInfo) bool { return v.Primary.Node != "a" })

	began := time.Now()
	c.CutPower("a")
	time.Sleep(calm)
	cut := waits()
	var noticed, claimed, live lab.Spread
	for _, v := range primaries {
		reached := func(state string) time.Duration {
			return c.Last("b", v.Name, "the state "+state, func(e control.Record) bool { return e.To == state }).Sub(began)
		}
		noticed, claimed, live = append(noticed, reached("Draining")), append(claimed, reached("Fencing")), append(live, c.Live("b", v.Name).Sub(began))
	}
	t.Logf("the backups noticed after %v, had claimed after %v, and were live after %v", noticed, claimed, live)
	c.ClearAway("a")
	waits()
	again := timed(func() {
		c.PowerOn("a")
		c.UntilEvery("all VMs are protected again", 15*time.Minute, 500*time.Millisecond, allProtected)
	})
	lab.Report(t, "A server with %d primaries and %d backups lost power, and the clients waited %s. All VMs were protected %s after it was switched on, and meanwhile the clients waited %s. Before the cut, its daemon used %.1f %% of a core.",
		len(primaries), count-len(primaries), cut.Summary(), lab.Spell(again), waits().Summary(), 100*used.Seconds()/calm.Seconds())
	var wg sync.WaitGroup
	for i, w := range writers {
		wg.Go(func() {
			if _, err := w.End(); err != nil {
				t.Errorf("vm%d: %v", i, err)
			}
		})
	}
	wg.Wait()
}

// The daemons of a cluster with one idle, protected VM.
func TestSizeIdleDaemon(t *testing.T) {
	c, img, count := newLargeServers(t, lab.LANNetwork), lab.CopyImage(t, lab.Must(lab.SmallRedis())), tier.Rounds(30)
	for i := range count {
		startNumbered(c, img, i)
		if c.Protected(fmt.Sprint("vm", i)); i == 0 || i == count-1 {
			lab.Report(t, "With %d of %d VMs, %s.", i+1, count, idleCosts(c))
		}
	}
}

func idleCosts(c *lab.Lab) string {
	const settle, rest = 6 * time.Minute, 5 * time.Minute // a witness commits its database every five minutes
	sample := func() (cpu []time.Duration, written int) {
		for _, m := range lab.ThreeMachines {
			cpu = append(cpu, lab.CPUTime(c.Daemon(m)))
		}
		_, counts, _ := strings.Cut(string(lab.Must(os.ReadFile(fmt.Sprintf("/proc/%d/io", c.Daemon("w"))))), "write_bytes:")
		lab.Must(fmt.Sscan(counts, &written))
		return cpu, written
	}
	time.Sleep(settle) // the guests write back what is dirty, and the witness stores their creation
	cpuBefore, before := sample()
	time.Sleep(rest)
	cpu, written := sample()
	share := func(m int) float64 { return 100 * (cpu[m] - cpuBefore[m]).Seconds() / rest.Seconds() }
	return fmt.Sprintf("the servers' daemons used %.1f %% and %.1f %% of a core, and the witness %.1f %%, which wrote %d MB a day",
		share(0), share(1), share(2), (written-before)*int(24*time.Hour/rest)/1e6)
}

func numberedAddress(i int) string { return fmt.Sprint("10.99.0.", 100+i) }

// startNumbered starts one of many small VMs, and waits until its Redis answers.
func startNumbered(c *lab.Lab, img string, i int) {
	vm := fmt.Sprint("vm", i)
	c.Network = fmt.Sprintf("tap:%s,bridge=br0", vm)
	c.Create(vm, img, "--disk", "replicated", "--memory", "128M", "--append", "tandem.ip="+numberedAddress(i)+"/24")
	c.Must(c.DatabaseAt(numberedAddress(i) + ":6379").C.Close())
}
