// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/host/control"
	"tandem/test/lab"
)

// A VM whose guest computes without end, while a client writes on one connection, stays
// protected on busy hosts and with a slow one: no failover, and no write is lost.
func TestBusyPair(t *testing.T) {
	p := newPair(t)
	for _, c := range []struct {
		name string
		test func()
	}{{"slow backup", p.slowBackup}, {"suspicion", p.suspicion}} {
		t.Run(c.name, func(t *testing.T) {
			whole := p.T
			p.T = t
			defer func() { p.T = whole }()
			c.test()
		})
	}
	acked, err := p.w.End()
	if err != nil {
		p.Fatalf("%v", err)
	}
	t.Logf("%d writes, none lost, one connection", acked)
}

// pair is that VM, on two of three hosts.
type pair struct {
	*lab.Lab
	w               *lab.Writer
	primary, backup string
}

func newPair(t *testing.T) *pair {
	img := lab.Guest(t)
	l, _ := lab.NewCluster(t, img, "n1", "n2", "n3")
	l.Ask("n1", "create", "web", "--image", img, "--memory", "256M", "--engine", "jit", "--ft", "--start",
		"--disk", "nbd://10.99.0.1:10809/web", "--network", "switch:10.99.0.1:7077")
	l.Until("protected", 3*time.Minute, func() bool { return l.VM("n2", "web").Protected })
	c := l.Database()
	at := l.Console("n1", "web")
	at.Ask("(while :; do :; done) & echo busy=$((40+2))", "busy=42")
	_ = at.Cmd.Process.Signal(syscall.SIGTERM)
	v := l.VM("n2", "web")
	l.Until("protected", 3*time.Minute, func() bool { v = l.VM("n2", "web"); return v.Protected })
	return &pair{l, lab.StartWriter(c), v.Primary.Node, v.Backup.Node}
}

func (p *pair) status(host string) (st control.Status) {
	st, _ = control.NewClient(p.Path(host, "run", "vms", "web", "control.sock")).Status()
	return st
}

// limitPeriod is the time in which a limited process has its share: short, so that it is
// slow and not stopped again and again.
const limitPeriod = 10 * time.Millisecond

// cpuLimit is a control group that bounds the CPU time of a process.
type cpuLimit struct {
	t   *testing.T
	dir string
	v2  bool
}

func newCPULimit(t *testing.T, pid int) *cpuLimit {
	t.Helper()
	c := &cpuLimit{t: t, dir: fmt.Sprint("/sys/fs/cgroup/cpu/tandem-e2e-", pid)}
	if _, err := os.Stat("/sys/fs/cgroup/cgroup.controllers"); err == nil {
		c.dir, c.v2 = fmt.Sprint("/sys/fs/cgroup/tandem-e2e-", pid), true
	}
	if err := os.Mkdir(c.dir, 0o755); err != nil && !os.IsExist(err) {
		t.Skipf("no control group can be made: %v", err)
	}
	t.Cleanup(func() {
		_ = os.WriteFile(filepath.Join(filepath.Dir(c.dir), "cgroup.procs"), []byte(fmt.Sprint(pid)), 0o644) // which may be gone
		os.Remove(c.dir)
	})
	c.write("cgroup.procs", fmt.Sprint(pid))
	return c
}

func (c *cpuLimit) write(file, value string) {
	c.t.Helper()
	if err := os.WriteFile(filepath.Join(c.dir, file), []byte(value), 0o644); err != nil {
		c.t.Fatal(err)
	}
}

// limit bounds the process to a part of a CPU; 0 is no bound.
func (c *cpuLimit) limit(cpu float64) { c.limitIn(cpu, limitPeriod) }

// limitIn is limit with another period. The kernel grants at least a millisecond in each.
func (c *cpuLimit) limitIn(cpu float64, each time.Duration) {
	period, quota := each.Microseconds(), "-1"
	if c.v2 {
		quota = "max"
	}
	if cpu > 0 {
		quota = fmt.Sprint(max(1000, int64(cpu*float64(period))))
	}
	if c.v2 {
		c.write("cpu.max", fmt.Sprintf("%s %d", quota, period))
		return
	}
	c.write("cpu.cfs_period_us", fmt.Sprint(period))
	c.write("cpu.cfs_quota_us", quota)
}

// phase is what was seen in a while.
type phase struct {
	lags          lab.Spread
	least, last   float64 // CPU share
	waits         uint64
	waited        float64
	stall         time.Duration // of the client
	steps, backup float64       // million a second
	behind        float64       // the backup, at the end, in million steps
	cpu           float64       // of the primary
}

func (p *pair) watch(d time.Duration) (f phase) {
	p.T.Helper()
	first, firstBackup, began, used := p.status(p.primary), p.status(p.backup), time.Now(), lab.CPUTime(p.PID(p.primary, "web"))
	f.least = 1
	p.w.Gap()
	var st control.Status
	for time.Since(began) < d {
		time.Sleep(20 * time.Millisecond)
		if st = p.status(p.primary); st.State != "Protected" {
			p.Fatalf("the primary is %s", st.State)
		}
		if err := p.w.Failed(); err != nil {
			p.Fatalf("%v", err)
		}
		f.lags = append(f.lags, time.Duration(st.LagSeconds*float64(time.Second)))
		f.least = min(f.least, st.CPUShare)
	}
	took := time.Since(began).Seconds()
	f.last, f.waits, f.waited, f.stall = st.CPUShare, st.Waits-first.Waits, st.WaitTime-first.WaitTime, p.w.Gap()
	backup := p.status(p.backup).Step // after the primary's: to be late makes it no slower
	f.steps = float64(st.Step-first.Step) / took / 1e6
	f.backup = float64(backup-firstBackup.Step) / took / 1e6
	f.behind = (float64(st.Step) - float64(backup)) / 1e6
	f.cpu = (lab.CPUTime(p.PID(p.primary, "web")) - used).Seconds() / took
	return f
}

func (f phase) String() string {
	return fmt.Sprintf("lag %v; CPU share least %.2f, at the end %.2f; %d waits, %.2f s; the client waited %v at most; %.0f million steps a second, the backup %.0f; CPU %.2f",
		f.lags, f.least, f.last, f.waits, f.waited, f.stall.Round(time.Millisecond), f.steps, f.backup, f.cpu)
}

// A backup that is slowed to 80, 50 and 20 % of the primary's speed slows the primary: it does
// not fall behind, the client is answered all the time, and when the backup is fast again the
// primary gets its share back.
func (p *pair) slowBackup() {
	tier.Trial(p.T)
	const long = 15 * time.Second
	c := newCPULimit(p.T, p.PID(p.backup, "web"))
	c.limit(0)
	free := p.watch(long)
	p.T.Logf("no limit: %v", free)
	for _, percent := range []int{80, 50, 20} {
		c.limit(free.cpu * float64(percent) / 100)
		p.watch(long / 3) // the loop finds its share
		f := p.watch(long)
		p.T.Logf("%d %%: %v", percent, f)
		lab.Report(p.T, "With %d %% of the primary's CPU time, its lag was %s.", percent, f.lags.Summary())
		// The primary stops at a lag of 0.1 s, in which it may have run at its full speed.
		// Without flow control the backup would lack more than a second's work at 80 %.
		if f.behind > free.steps/2 {
			p.T.Errorf("%d %%: at the end the backup lacks %.0f million steps, of which the primary does %.0f in a second", percent, f.behind, free.steps)
		}
		before := p.w.Answers()
		p.Until("the client is answered", time.Minute, func() bool { return p.w.Answers() > before })
	}
	c.limit(0)
	began := time.Now()
	whole := min(0.95, free.last) // less, where others use the processors too
	p.Until("the share is back", 3*time.Minute, func() bool { return p.status(p.primary).CPUShare >= whole })
	p.T.Logf("no limit again: the share is back after %v; %v", time.Since(began).Round(100*time.Millisecond), p.watch(long))
}

// While all cores are busy and either copy's process is stopped for up to 200 ms again
// and again nobody is suspected in vain: TANDEM_DURATION says for how long.
func (p *pair) suspicion() {
	length := tier.Duration(12 * time.Second)
	for range 2 {
		cmd := exec.Command("nice", "-n", "10", "sh", "-c", "while :; do :; done")
		if err := cmd.Start(); err != nil {
			p.T.Fatal(err)
		}
		defer func() { cmd.Process.Kill(); cmd.Wait() }()
	}
	epoch, stops, longest := p.status(p.primary).Epoch, 0, time.Duration(0)
	pids := []int{p.PID(p.primary, "web"), p.PID(p.backup, "web")}
	p.w.Gap()
	for end := time.Now().Add(length); time.Now().Before(end); stops++ {
		pid, began := pids[rand.N(2)], time.Now()
		syscall.Kill(pid, syscall.SIGSTOP)
		time.Sleep(rand.N(200 * time.Millisecond))
		syscall.Kill(pid, syscall.SIGCONT)
		longest = max(longest, time.Since(began))
		time.Sleep(rand.N(400 * time.Millisecond))
		if a, b := p.status(p.primary), p.status(p.backup); a.State != "Protected" || b.State != "Replaying" || a.Epoch != epoch {
			p.Fatalf("after %d stops, the longest %v: the primary is %s in epoch %d (it was %d), the backup %s", stops+1, longest, a.State, a.Epoch, epoch, b.State)
		}
	}
	lab.Report(p.T, "%d pauses in %g minutes caused no failover. The longest took %s, including the wait for a CPU.", stops, length.Minutes(), lab.Spell(longest))
}
