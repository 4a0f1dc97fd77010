// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"tandem/internal/base/testhook"
	"tandem/internal/base/tier"
)

// This file measures what the processes of a lab use.

// CpuTime returns the processor time that the present processes of some hosts have used.
func (l *Lab) CpuTime(hosts ...string) (used time.Duration) {
	for _, host := range hosts {
		for _, pid := range l.PIDs(host) {
			used += CPUTime(pid)
		}
	}
	return used
}

// ResetPeak starts a new measurement for PeakMiB.
func ResetPeak(pid int) error {
	return os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0)
}

// PeakMiB returns the most memory that a process has had.
func PeakMiB(pid int) int {
	peak := regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(Must(os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))))[1]
	return Must(strconv.Atoi(string(peak))) >> 10
}

// PIDs are the processes of a host. This one may seem to be of the world: a thread that
// has dialed from there ends with its goroutine, but the first thread never does.
func (l *Lab) PIDs(host string) (list []int) {
	out, _ := exec.Command("ip", "netns", "pids", l.NS(host)).Output()
	for _, f := range strings.Fields(string(out)) {
		var pid int
		_, _ = fmt.Sscan(f, &pid)
		if pid != os.Getpid() {
			list = append(list, pid)
		}
	}
	return list
}

// Crash kills all processes of a host at once.
func (l *Lab) Crash(host string) {
	l.UntilEvery("the processes of "+host+" have ended", Patience, 10*time.Millisecond, func() bool {
		pids := l.PIDs(host)
		for _, pid := range pids {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
		}
		return len(pids) == 0
	})
}

// Start starts tandem on a host.
func (l *Lab) Start(host string, args ...string) *exec.Cmd {
	l.T.Helper()
	if (args[0] == "store" || args[0] == "switch") && !slices.Contains(args, "--tls") {
		args = append(slices.Clone(args), "--insecure") // the lab's network has no strangers
	}
	log, err := os.OpenFile(l.Path(host+"-"+args[0]+".log"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		l.T.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command("ip", append([]string{"netns", "exec", l.NS(host), l.Program}, args...)...)
	cmd.Stdout, cmd.Stderr, cmd.Env = log, log, append(os.Environ(), l.Env[host]...)
	if !tier.IsTrial() { // a trial has the machine to itself
		cmd.Env = append(cmd.Env, testhook.SharedCPUsVariable+"=1")
		if l.Drive(host) == "" { // Such a host loses no writes, so its etcd need not wait for the drive that all labs share.
			cmd.Env = append(cmd.Env, testhook.NoSyncVariable+"=1")
		}
	}
	if err := cmd.Start(); err != nil {
		l.T.Fatal(err)
	}
	go func() { _ = cmd.Wait() }()
	return cmd
}

// ReplicaUser has no rights anywhere, and is on every host.
const ReplicaUser = "nobody"

// PID is the process of a host's copy.
func (l *Lab) PID(host, vm string) int {
	l.T.Helper()
	var is struct {
		PID int `json:"pid"`
	}
	b, _ := os.ReadFile(l.Path(host, "run", "notes", vm, "process.json"))
	if json.Unmarshal(b, &is) != nil || is.PID == 0 {
		l.T.Fatalf("the copy on %s has no process", host)
	}
	return is.PID
}

// Confined checks that a host's copy is without rights.
func (l *Lab) Confined(host, vm string) { l.T.Helper(); l.ConfinedProcess(host, l.PID(host, vm)) }

func (l *Lab) ConfinedProcess(host string, pid int) {
	l.T.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		l.T.Fatal(err)
	}
	for _, want := range []string{"CapEff:\t0000000000000000", "CapPrm:\t0000000000000000", "NoNewPrivs:\t1", "Seccomp:\t2"} {
		if !strings.Contains(string(b), want) {
			l.T.Errorf("the copy on %s has no %q:\n%s", host, want, b)
		}
	}
	if strings.Contains(string(b), "Uid:\t0\t") {
		l.T.Errorf("the copy on %s is root's", host)
	}
}

func (l *Lab) Node(host string, more ...string) *exec.Cmd {
	return l.Start(host, append([]string{"node", "--user", ReplicaUser, "--state", l.Path(host, "state"), "--run", l.Path(host, "run"), "--memory", "2500M",
		"--metrics", "127.0.0.1:9090", "--api", ":7380"}, slices.Concat(l.NodeFlags, more)...)...)
}

// RestartDaemon kills the daemon of a host, but not its VMs, and starts it again.
func (l *Lab) RestartDaemon(host string) {
	l.T.Helper()
	l.Must(syscall.Kill(l.Daemon(host), syscall.SIGKILL))
	time.Sleep(3 * time.Second)
	l.StartDaemon(host)
}

// Daemon returns the process of a machine's daemon.
func (l *Lab) Daemon(host string) int {
	l.T.Helper()
	pids := l.PIDs(host)
	i := slices.IndexFunc(pids, func(pid int) bool {
		line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		return strings.Contains(string(line), "\x00node\x00") || strings.Contains(string(line), "\x00witness\x00")
	})
	if i < 0 {
		l.Fatalf("%s has no daemon", host)
	}
	return pids[i]
}

// PSS is what a process has of the host's memory, in KiB: in the mappings of its guest's
// memory, and beside them.
func PSS(pid int) (guest, beside int, err error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps", pid))
	size, shared := 0, false // of the mapping that lines are about
	for line := range strings.Lines(string(b)) {
		_, _ = fmt.Sscanf(line, "Pss: %d kB", &size)
		switch {
		case !strings.HasPrefix(line, "VmFlags:"): // the last of them
			shared = shared || strings.Contains(line, "tandem-guest")
		case shared || strings.Contains(line, " dd"):
			guest, shared = guest+size, false
		default:
			beside += size
		}
	}
	return guest, beside, err
}

// CPUTime is the CPU time that a process has used.
func CPUTime(pid int) time.Duration {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	f := strings.Fields(string(b[strings.LastIndexByte(string(b), ')')+1:]))
	if len(f) < 13 {
		return 0
	}
	user, _ := strconv.Atoi(f[11])
	system, _ := strconv.Atoi(f[12])
	return time.Duration(user+system) * 10 * time.Millisecond
}
