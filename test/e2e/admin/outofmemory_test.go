// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"time"
)

// memoryGroup is the control group that accounts for a host's memory, with the names that its version of cgroups has.
type memoryGroup struct {
	dir                  string
	usage, limit, events string // files
	unlimited            string
}

var (
	ownMemoryGroup = regexp.MustCompile(`(?m)^\d+:memory:(.*)$`)
	oomKills       = regexp.MustCompile(`(?m)^oom_kill (\d+)$`)
)

// v1MemoryDir is a host's group if this machine has the memory controller in cgroup v1, and otherwise empty.
// It is below the test's own group, so that the limits of that still hold.
func (m *machines) v1MemoryDir(host string) string {
	groups, _ := os.ReadFile("/proc/self/cgroup")
	if own := ownMemoryGroup.FindSubmatch(groups); own != nil {
		return filepath.Join("/sys/fs/cgroup/memory", string(own[1]), m.NS(host))
	}
	return ""
}

// memoryGroup finds a host's group. It reports false if this machine can't limit the host's memory.
func (m *machines) memoryGroup(host string) (memoryGroup, bool) {
	g := memoryGroup{"/sys/fs/cgroup/" + m.NS(host), "memory.current", "memory.max", "memory.events", "max"}
	if dir := m.v1MemoryDir(host); dir != "" {
		g = memoryGroup{dir, "memory.usage_in_bytes", "memory.limit_in_bytes", "memory.oom_control", "-1"}
	}
	_, err := os.Stat(filepath.Join(g.dir, g.limit))
	return g, err == nil
}

func (g memoryGroup) used() (bytes int) {
	b, _ := os.ReadFile(filepath.Join(g.dir, g.usage))
	_, _ = fmt.Sscan(string(b), &bytes)
	return bytes
}

// kills counts the processes that the kernel has killed for lack of memory.
func (g memoryGroup) kills() (n int) {
	b, _ := os.ReadFile(filepath.Join(g.dir, g.events))
	if found := oomKills.FindSubmatch(b); found != nil {
		n, _ = strconv.Atoi(string(found[1]))
	}
	return n
}

func (g memoryGroup) setLimit(limit string) error {
	return os.WriteFile(filepath.Join(g.dir, g.limit), []byte(limit), 0o644)
}

// leakMemory starts ever more small processes, so that the kernel's victim is some other, larger one.
const leakMemory = `systemd-run --collect --unit leak --property OOMPolicy=continue --property TasksMax=1000 ` +
	`sh -c 'while sleep 0.1; do perl -e "vec(\$$x, 16 << 20, 8) = 1; sleep" & done'`

// exhaustMemory gives a host little more memory than it has in use, and lets a service leak until the kernel kills a process.
func (o *systemdLab) exhaustMemory(host string) func() {
	const headroom = 32 << 20
	g, can := o.memoryGroup(host)
	if !can {
		o.T.Log("this machine can't limit the memory of a host, so its largest process is killed")
		return o.killLargest(host)
	}
	before := g.kills()
	o.Lab.Must(g.setLimit(strconv.Itoa(g.used() + headroom)))
	o.must(host, leakMemory)
	o.Until("the kernel kills a process of "+host, 5*time.Minute, func() bool { return g.kills() > before })
	o.Lab.Must(g.setLimit(g.unlimited))
	o.must(host, "systemctl stop leak || true") // it may have been the victim
	o.T.Logf("the kernel has killed %d processes of %s", g.kills()-before, host)
	return nil
}

// killLargest does what the kernel does when memory runs out.
func (o *systemdLab) killLargest(host string) func() {
	var victim, most int
	for _, pid := range o.PIDs(host) {
		var size, resident int
		b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
		if _, err := fmt.Sscan(string(b), &size, &resident); err == nil && resident > most {
			victim, most = pid, resident
		}
	}
	if victim == 0 || syscall.Kill(victim, syscall.SIGKILL) != nil {
		o.Fatalf("no process of %s could be killed", host)
	}
	return nil
}
