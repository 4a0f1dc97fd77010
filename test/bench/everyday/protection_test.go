// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package everyday

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"tandem/internal/base/tier"
	"tandem/internal/host/control"
	"tandem/test/bench/results"
	"tandem/test/bench/servers"
	"tandem/test/lab"
)

// burstTime is how long one VM serves before the other has its turn. The backup may lag by more than that.
const burstTime = time.Second

// twins are a protected and an unprotected VM with the same guest, whose primaries share a server.
type twins struct {
	*lab.Lab
	note  recorder
	sites [2]site
}

var twinNames, twinAddresses = [2]string{protected, unprotected}, [2]string{lab.LANGuest, "10.99.0.60"}

// What protection costs. A protected and an unprotected VM take turns in short bursts, so a change in the machine's speed reaches both.
//
// First all processes share the cores. Then the primaries have one core for themselves, as on a server of their own. The client and the
// backup share another, on which the backup yields to the client, and catches up between the bursts.
func TestMeasureProtection(t *testing.T) {
	tier.Trial(t)
	compare(t, func(t *testing.T, c *contender, note recorder) {
		w := newTwins(lab.NewFilteredLAN(t), c, note)
		epoch := w.VM(lab.Witness, protected).Epoch
		w.measure(postgres, 4, "shared cores")
		w.measure(load{"pg-tpcb", 3000}, 4, "shared cores")
		w.giveOwnCore()
		for _, l := range []load{redis, nginx} {
			w.measure(l, 20, "own core")
			w.measure(load{l.row, l.warm / 10}, 200, "own core")
		}
		if w.VM(lab.Witness, protected).Epoch != epoch {
			t.Error("a copy was given up, so these figures do not count: try again on a quiet host")
		}
	})
}

func newTwins(l *lab.Lab, c *contender, note recorder) twins {
	w := twins{Lab: l, note: note}
	for i, name := range twinNames {
		l.Network = "route:" + twinAddresses[i]
		l.Create(name, c.server.Dir, "--memory", "640M", "--disk", "replicated", "--host", "a", "--max-lag", "5s", "--timeout", "2s", "--ft="+strconv.FormatBool(name == protected))
		w.sites[i] = site{l, l.InWorld(overSSH(twinAddresses[i], c.key())...).Args, note}
	}
	for _, s := range w.sites {
		s.awaitUnits()
		s.do(openRedis + "; " + strings.Replace(openOthers, "samenet", "all", 1))
	}
	l.Protected(protected)
	time.Sleep(rest)
	return w
}

// measure notes the rates of both VMs, and their ratio in each round.
func (w twins) measure(l load, connections int, setting string) {
	ctx, cancel := context.WithCancel(w.T.Context())
	defer cancel()
	var clients [2]servers.Burst
	for i, s := range w.sites {
		clients[i] = s.connect(ctx, twinAddresses[i], l.row, connections)
	}
	for served := 0; served < l.warm; {
		least := math.MaxInt
		for i := range w.sites {
			requests, _, _ := w.burst(i, clients[i])
			least = min(least, requests)
		}
		served += least
	}
	name := fmt.Sprintf("%s, %d clients, %s", l.row, connections, setting)
	for round := range tier.Rounds(9) {
		var rates [2]float64
		for turn := range w.sites {
			i := (round + turn) % len(w.sites)
			requests, took, cpu := w.burst(i, clients[i])
			rates[i] = float64(requests) / took.Seconds()
			w.note(name+", "+twinNames[i], results.Figures{"req/s": rates[i], "primary-cpu-sec/req": cpu.Seconds() / float64(requests)})
		}
		w.note(name, results.Figures{"of-unprotected": rates[0] / rates[1]})
	}
}

// burst sends requests to one VM, and then waits until the backup has replayed them.
func (w twins) burst(i int, client servers.Burst) (requests int, took, cpu time.Duration) {
	pid := w.PID("a", twinNames[i])
	before, began := lab.CPUTime(pid), time.Now()
	requests = lab.Must(client(burstTime))
	took, cpu = time.Since(began), lab.CPUTime(pid)-before
	primary := control.NewClient(w.Path("a", "run", "vms", protected, "control.sock"))
	last := lab.Must(primary.Status()).Last
	w.UntilEvery("the backup has caught up", time.Minute, 50*time.Millisecond, func() bool { return lab.Must(primary.Status()).Executed >= last })
	return requests, took, cpu
}

// giveOwnCore leaves the first core to the primaries. The backup gets the second only while nothing else wants it.
func (w twins) giveOwnCore() {
	var allowed, first, second unix.CPUSet
	w.Must(unix.SchedGetaffinity(0, &allowed))
	for cpu := 0; first.Count()+second.Count() < min(2, allowed.Count()); cpu++ {
		if allowed.IsSet(cpu) && first.Count() == 0 {
			first.Set(cpu)
		} else if allowed.IsSet(cpu) {
			second.Set(cpu)
		}
	}
	w.T.Cleanup(func() { w.pin(os.Getpid(), &allowed) })
	backup := w.PID("b", protected)
	for _, pid := range []int{os.Getpid(), backup, w.Daemon("a"), w.Daemon("b"), w.Daemon(lab.Witness)} {
		w.pin(pid, &second)
	}
	for _, name := range twinNames {
		w.pin(w.PID("a", name), &first)
	}
	for _, thread := range lab.Must(procfs.AllThreads(backup)) { // Go's other threads would spin while they wait for the one that replays
		w.Must(unix.SchedSetAttr(thread.PID, &unix.SchedAttr{Policy: unix.SCHED_IDLE}, 0))
	}
}

func (w twins) pin(pid int, cpus *unix.CPUSet) {
	for _, thread := range lab.Must(procfs.AllThreads(pid)) {
		if err := unix.SchedSetaffinity(thread.PID, cpus); !errors.Is(err, unix.ESRCH) {
			w.Must(err)
		}
	}
}
