// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"tandem/node"
)

// mishaps are faults in which a machine goes down. Each ends with all machines running.
var mishaps = []struct {
	name  string
	roles []string
	play  func(c *sickroom, what, machine string)
}{
	{"state from an old backup", []string{asPrimary, asBackup, asWitness}, (*sickroom).restoreOldState},
	{"data drive is not mounted", []string{asPrimary, asBackup}, (*sickroom).bootUnmounted},
	{"last server", []string{asPrimary, asBackup}, (*sickroom).leaveLast},
}

// After each mishap the VM is protected again, and its client has lost neither a write nor its connection.
func TestMishaps(t *testing.T) {
	if os.Getenv("TANDEM_CHAOS") == "" {
		t.Skip("make half-dead runs this test")
	}
	c := newSickroom(t, sickroomParts{})
	only := regexp.MustCompile(os.Getenv("TANDEM_FAULT"))
	for _, m := range mishaps {
		for _, role := range m.roles {
			if what := m.name + " on the " + role; only.MatchString(what) {
				machine := roles(c.well())[role]
				c.w.gap()
				m.play(c, what, machine)
				c.well()
				c.served(what)
				t.Logf("%s: the client waited %v", what, c.w.gap().Round(10*time.Millisecond))
			}
		}
	}
	c.discharge()
}

// halt ends all processes of a machine at once. Its file systems stay mounted.
func (c *sickroom) halt(machine string) {
	for _, pid := range c.pids(machine) {
		_ = unix.Kill(pid, unix.SIGSTOP) // it may have ended
	}
	c.crash(machine)
	c.must(os.RemoveAll(c.path(machine, "run")))
}

// restoreOldState saves a machine's state without its disks, lets the cluster move on, and puts that state back.
func (c *sickroom) restoreOldState(_, machine string) {
	state, archive := c.path(machine, "state"), c.path("state.tar")
	c.halt(machine)
	c.run("tar", "-C", state, "--exclude", "./disks", "--sparse", "-cf", archive, ".")
	c.startDaemon(machine)
	c.well()
	c.halt(machine)
	c.run("find", state, "-mindepth", "1", "-maxdepth", "1", "!", "-name", "disks", "-exec", "rm", "-r", "{}", "+")
	c.run("tar", "-C", state, "-xf", archive)
	c.startDaemon(machine)
}

func (c *sickroom) bootUnmounted(what, machine string) {
	disks, other := c.path(machine, "state", "disks"), elsewhere(machine, cabinetMachines[:2])
	c.halt(machine)
	c.until("the drive is unmounted", time.Minute, func() bool { return unix.Unmount(disks, 0) == nil })
	c.startDaemon(machine)
	c.awaitStatus(what, other, "is not mounted")
	c.served(what)
	if written, err := os.ReadDir(c.path(machine, "state", "disks", "db")); len(written) > 0 {
		c.fatalf("%s: the root file system got %v (%v)", what, written, err)
	}
	c.run("mount", "-o", "loop,noinit_itable", c.path(machine+"-disks.ext4"), disks)
}

// leaveLast takes the witness and then the other server away from a machine.
func (c *sickroom) leaveLast(what, machine string) {
	other := elsewhere(machine, cabinetMachines[:2])
	c.halt("w")
	c.awaitStatus(what, machine, "witness w is down")
	c.halt(other)
	c.until(what+": the status gives the remedy", time.Minute, func() bool {
		here, err := node.NewClient(c.path(machine, "run")).Here(c.t.Context())
		return err == nil && slices.ContainsFunc(here, func(v node.VMInfo) bool { return !v.Protected && strings.Contains(v.Detail, "tandem cluster dead") })
	})
	c.ask(machine, "cluster", "dead", other, "w", "--yes")
	c.served(what)
	c.startDaemon(other)
	c.startDaemon("w")
}

func (c *sickroom) awaitStatus(what, asked, part string) {
	c.t.Helper()
	c.until(what+": the status says "+part, 2*time.Minute, func() bool { v := c.vm(asked, "db"); return !v.Protected && strings.Contains(v.Detail, part) })
}
