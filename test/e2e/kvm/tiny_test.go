// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package kvm

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"tandem/client"
	"tandem/internal/base/child"
	"tandem/internal/base/tier"
	"tandem/internal/host/control"
	"tandem/test/lab"
)

// The tests in this file run testdata/scribbler.s, which needs no time to boot or to be cloned.

// scribbler is that guest's parameters.
type scribbler struct{ pages, stride, rest, round uint64 }

func (s scribbler) build(bed *lab.KVMHost) string {
	return bed.File(fmt.Sprintf("scribbler-%d-%d", s.pages, s.stride), func() string {
		return lab.AssembleX86(bed.T, "testdata/scribbler.s", map[string]uint64{"PAGES": s.pages, "STRIDE": s.stride, "REST": s.rest, "ROUND": s.round},
			"-N", "-Ttext", "0x200000")
	})
}

// tinyVM is a scribbler on KVM.
type tinyVM struct {
	t       *testing.T
	dir     string
	began   time.Time
	flags   []string
	started int         // copies
	copies  []*tinyCopy // that must be alive, the primary first
}

type tinyCopy struct {
	*child.Process
	files   string // the beginning of their paths
	address string
}

// startTinyVM allows for a slow test bed, and for copies that are stopped.
func startTinyVM(bed *lab.KVMHost, guest string, flags ...string) *tinyVM {
	bed.T.Helper()
	return startWithDefaultTimers(bed, guest, append(flags, "--timeout", "9s", "--max-lag", "5s", "--hang-timeout", "10m")...)
}

func startWithDefaultTimers(bed *lab.KVMHost, guest string, flags ...string) *tinyVM {
	t := bed.T
	t.Helper()
	if bed.Inside { // replicas raise their priority, and would starve this process on the bed's one processor
		for _, thread := range threadsOf(os.Getpid()) {
			bed.Must(unix.Setpriority(unix.PRIO_PROCESS, thread, -20))
		}
	}
	v := &tinyVM{t: t, dir: t.TempDir(), began: time.Now()}
	v.flags = append(flags, "--engine", "kvm", "--kernel", guest, "--name", "tiny", "--network", "none", "--tls", lab.Authority(t, "tiny"),
		"--arbiter", t.TempDir(), "--confine", "on")
	v.start("primary")
	v.goesOn(1)
	return v
}

func threadsOf(pid int) (ids []int) {
	list, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	for _, entry := range list {
		ids = append(ids, lab.Must(strconv.Atoi(entry.Name())))
	}
	return ids
}

func (v *tinyVM) start(role ...string) {
	v.t.Helper()
	v.started++
	c := &tinyCopy{files: filepath.Join(v.dir, strconv.Itoa(v.started)), address: lab.Must(child.FreeAddrs(1))[0]}
	c.Process = lab.Must(child.Start(role[0], c.files+".log", lab.Binary(v.t), slices.Concat([]string{"replica"}, role, v.flags,
		[]string{"--listen", c.address, "--console", c.files + ".console", "--events", c.files + ".events", "--control", c.files + ".sock"})...))
	v.t.Cleanup(c.Kill)
	v.copies = append(v.copies, c)
}

func (v *tinyVM) fatalf(format string, args ...any) {
	v.t.Helper()
	for _, file := range slices.Concat(lab.Must(filepath.Glob(v.dir+"/*.log")), lab.Must(filepath.Glob(v.dir+"/*.events"))) {
		v.t.Logf("%s:\n%s", filepath.Base(file), lab.Must(os.ReadFile(file)))
	}
	v.t.Fatalf(format, args...)
}

func (v *tinyVM) await(what string, ok func() bool) {
	v.t.Helper()
	done := false
	lab.Eventually(lab.Patience, 50*time.Millisecond, func() bool { done = ok(); return done || slices.ContainsFunc(v.copies, (*tinyCopy).Ended) })
	if !done {
		v.fatalf("%s: a copy has ended, or the time is up", what)
	}
	v.t.Logf("%.2f s: %s", time.Since(v.began).Seconds(), what)
}

// rounds returns how many rounds the guest has printed on the primary's console, and fails if one has found a fault.
func (v *tinyVM) rounds() int {
	v.t.Helper()
	console, _ := os.ReadFile(v.copies[0].files + ".console")
	if faults := bytes.Trim(console, "."); len(faults) > 0 {
		v.fatalf("the guest has printed %q: see testdata/scribbler.s", faults[0])
	}
	return len(console)
}

func (v *tinyVM) goesOn(rounds int) {
	v.t.Helper()
	before := v.rounds()
	v.await("the guest goes on", func() bool { return v.rounds() >= before+rounds })
}

func (v *tinyVM) status() control.Status {
	v.t.Helper()
	st, err := control.NewClient(v.copies[0].files + ".sock").Status()
	if err != nil {
		v.fatalf("%v", err)
	}
	return st
}

// spread makes the guest use all its pages.
func (v *tinyVM) spread() {
	v.t.Helper()
	conn := lab.Must(new(net.Dialer).DialContext(v.t.Context(), "unix", v.copies[0].files+".sock"))
	v.t.Cleanup(func() { _ = conn.Close() })
	console := lab.Must(client.Upgrade(conn, "/console"))
	lab.Must(console.Write([]byte("x")))
	go func() { _, _ = io.Copy(io.Discard, console) }()
	v.goesOn(2)
}

func (v *tinyVM) protect() {
	v.t.Helper()
	v.start("backup", "--dial", v.copies[0].address)
	v.await("the VM is protected", func() bool { return v.status().State == control.Protected })
}

// checkpoints calls meanwhile until the primary has taken n more checkpoints.
func (v *tinyVM) checkpoints(n uint64, meanwhile func()) {
	v.t.Helper()
	before := v.status().Checkpoints.Count
	v.await("the backup gets checkpoints", func() bool {
		meanwhile()
		st := v.status()
		if st.State != control.Protected {
			v.fatalf("the VM has lost its backup")
		}
		return st.Checkpoints.Count >= before+n
	})
}

// failOver kills the primary, and waits until the backup's guest has checked its memory and registers.
func (v *tinyVM) failOver() {
	v.t.Helper()
	v.copies[0].Kill()
	v.copies = v.copies[1:]
	v.await("the backup goes live", func() bool { return v.status().Role == "primary" })
	v.goesOn(3)
}

// A guest writes to more pages than a dirty ring holds, while its primary gets signals and is stopped. Since Linux 6.17
// both cut the reset of the rings short. The backup's memory stays equal, and the guest finds it intact after a failover.
func TestKVMMissesNoWrite(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	bed := lab.NewKVMHost(t, "intel", "backports")
	guest := scribbler{pages: 4096, stride: 4096, rest: 100, round: 8192}.build(bed)
	if !bed.HasKVM() {
		return
	}
	v := startTinyVM(bed, guest, "--memory", "24M", "--cpus", "9", "--compare-memory", "1ms")
	v.protect()
	v.spread()
	primary := v.copies[0]
	v.checkpoints(4, func() {
		for range 10 {
			time.Sleep(3 * time.Millisecond)
			for _, thread := range threadsOf(primary.PID()) {
				_ = unix.Tgkill(primary.PID(), thread, unix.SIGURG) // as Go's runtime does; the thread may have ended
			}
		}
	})
	v.checkpoints(4, func() {
		for range 10 {
			time.Sleep(3 * time.Millisecond)
			v.suspend(primary)
		}
	})
	v.failOver()
}

// Logging ends with the last backup and begins again with the next, while the guest writes. Then the backup that takes over
// inherits another. The memories stay equal throughout.
func TestKVMBackupsChange(t *testing.T) {
	tier.Trial(t)
	bed := lab.NewKVMHost(t)
	guest := scribbler{pages: 1024, stride: 4096, rest: 100, round: 8192}.build(bed)
	if bed.CountInstructions(); !bed.HasKVM() {
		return
	}
	v := startTinyVM(bed, guest, "--memory", "16M", "--compare-memory", "1ms")
	v.spread()
	v.protect()
	v.copies[1].Kill()
	v.copies = v.copies[:1]
	v.await("the primary is alone", func() bool { return v.status().State == control.Solo })
	v.goesOn(3)
	v.protect()
	v.start("backup", "--dial", v.copies[0].address, "--additional")
	protectedBy := func(n int) bool {
		st := v.status()
		return len(st.Backups) == n && !slices.ContainsFunc(st.Backups, func(f control.Follower) bool { return f.State != control.Protected })
	}
	v.await("two backups", func() bool { return protectedBy(2) })
	v.checkpoints(10, func() {})
	v.copies[0].Kill()
	v.copies = v.copies[1:]
	v.await("one backup follows the other", func() bool {
		v.copies[0], v.copies[1] = v.copies[1], v.copies[0]
		return v.status().Role == "primary" && protectedBy(1)
	})
	v.checkpoints(10, func() {})
	v.failOver()
}

// suspend stops a copy, and continues it as soon as all its threads have stopped.
func (v *tinyVM) suspend(c *tinyCopy) {
	v.t.Helper()
	var info unix.Siginfo
	err := c.Signal(syscall.SIGSTOP)
	if err == nil {
		for err = unix.EINTR; err == unix.EINTR; {
			err = unix.Waitid(unix.P_PID, c.PID(), &info, unix.WSTOPPED|unix.WEXITED|unix.WNOWAIT, nil)
		}
	}
	if err == nil {
		err = c.Signal(syscall.SIGCONT)
	}
	if err != nil {
		v.fatalf("suspend the primary: %v", err)
	}
}

// speed returns the guest's rounds in a second, and what the checkpoints have counted meanwhile.
func (v *tinyVM) speed(during time.Duration) (float64, control.Checkpoints) {
	v.t.Helper()
	was, before, began := v.status().Checkpoints, v.rounds(), time.Now()
	time.Sleep(during)
	rate, is := float64(v.rounds()-before)/time.Since(began).Seconds(), v.status().Checkpoints
	return rate, control.Checkpoints{Count: is.Count - was.Count, Paused: is.Paused - was.Paused, Changed: is.Changed - was.Changed, Bytes: is.Bytes - was.Bytes}
}

func (v *tinyVM) end() {
	for _, c := range slices.Backward(v.copies) {
		c.Kill()
	}
}

// TestMeasureKVMStores prints what a backup costs a guest that stores all over its memory. Its console waits for
// checkpoints, so --max-delay decides how many there are.
func TestMeasureKVMStores(t *testing.T) {
	tier.Trial(t)
	const round, during = 16384, 1500 * time.Millisecond
	const small, large = 2048, 24576 // pages
	bed := lab.NewKVMHost(t, "intel")
	guests := map[uint64]string{small: scribbler{small, 4096, 42, round}.build(bed), large: scribbler{large, 4096, 42, round}.build(bed)}
	if bed.CountInstructions(); !bed.HasKVM() {
		return
	}
	for _, c := range []struct {
		pages uint64
		flags string
	}{
		{small, "--memory 16M --cpus 9"},
		{small, "--memory 16M --cpus 9 --max-delay 100ms"},
		{large, "--memory 512M --max-delay 100ms"},
	} {
		v := startTinyVM(bed, guests[c.pages], strings.Fields(c.flags)...)
		alone, _ := v.speed(during / 3)
		v.protect()
		v.spread()
		v.await("the cache and the backup have nearly all pages", func() bool { return v.status().Checkpoints.Changed > 5*c.pages })
		rate, n := v.speed(during)
		t.Logf("%d MiB, %s: %.2f of the speed without a backup, and paused for %.2f of the time; a checkpoint has %.0f stores and %d changed pages of %d bytes",
			c.pages>>8, c.flags, rate/alone, n.Paused/during.Seconds(), rate*round*during.Seconds()/float64(n.Count), n.Changed/n.Count, n.Bytes/n.Changed)
		v.end()
	}
}

// TestMeasureKVMClonePause prints how long the start of a clone holds a guest up, for two sizes of its memory.
func TestMeasureKVMClonePause(t *testing.T) {
	tier.Trial(t)
	bed, guests := lab.NewKVMHost(t, "icount"), map[uint64]string{}
	for _, mib := range []uint64{256, 2048} {
		guests[mib] = scribbler{pages: mib/2 - 4, stride: 2 << 20, rest: 1000, round: 8192}.build(bed) // it uses each huge page
	}
	if !bed.HasKVM() {
		return
	}
	for mib, guest := range guests {
		v := startTinyVM(bed, guest, "--memory", fmt.Sprint(mib, "M"))
		v.spread()
		v.start("backup", "--dial", v.copies[0].address)
		v.await("the clone has begun", func() bool { return v.status().CloneBytes > 0 })
		t.Logf("%d MiB: %.0f ns", mib, 1e9*v.status().ClonePause)
		v.end()
	}
}
