// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// emergency is two servers without a witness, and the VM db.
type emergency struct{ *twoVMs }

const emergencyAddress = "10.99.0.50:6379"

// newEmergency starts db on a, with a backup.
func newEmergency(t *testing.T) (emergency, *lab.Redis) {
	t.Parallel()
	pair, _ := newPair(t)
	c := emergency{pair}
	c.Network = "tap:db0,bridge=br0"
	c.Create("db", lab.Guest(t), "--disk", "replicated", "--host", "a", "--append", "tandem.ip=10.99.0.50/24")
	db := c.DatabaseAt(emergencyAddress)
	lab.Must(db.Ask("CONFIG SET appendfsync always"))
	c.paired()
	return c, db
}

// loseTheOnlyVoter ends with a off, and b up without a vote. The key "early" is on both disks, and "late" only on that of a.
func loseTheOnlyVoter(t *testing.T) emergency {
	c, db := newEmergency(t)
	lab.Must(db.Swap("early", "kept"))
	c.Ask("b", "cluster", "backup", c.Path("cluster.json"))
	c.Ask("a", "cluster", "evacuate", "b", "--force", "--wait", "2m")
	c.Until("b may be switched off", time.Minute, func() bool { out, _, _ := c.Try("a", "status"); return strings.Contains(out, "safe to switch off") })
	c.PowerOff("b")
	lab.Must(db.Swap("late", "aside"))
	c.PowerOff("a")
	c.PowerOn("b")
	return c
}

func (c emergency) paired() {
	c.T.Helper()
	c.Until("db has a backup", 5*time.Minute, func() bool { return c.VM("b", "db").Paired })
}

// reunite switches a on beside a client of the VM on b. That client loses nothing, and the newer disk of a is set aside.
func (c emergency) reunite() {
	c.T.Helper()
	db := c.DatabaseAt(emergencyAddress)
	if old := lab.Must(db.Swap("early", "read")); old != "kept" {
		c.Fatalf("the VM on b has %q for a write that b had", old)
	}
	w := lab.StartRestful(db, func(int) time.Duration { return 20 * time.Millisecond })
	c.PowerOn("a")
	c.paired()
	if _, err := w.End(); err != nil {
		c.Fatalf("the client: %v", err)
	}
	if files := c.Disks("a"); !slices.ContainsFunc(files, func(f client.ReplicatedFile) bool { return f.State == "set aside" }) {
		c.Fatalf("the disk of a was not set aside: %+v", files)
	}
}

// An operator who types only what the server without a vote prints gets the VM back with two commands.
func TestVotelessServerContinues(t *testing.T) {
	tier.Long(t)
	c := loseTheOnlyVoter(t)
	var lines []string
	c.Until("the status says what to do", time.Minute, func() bool {
		out, _, _ := c.TryOnce("b", "status")
		lines = strings.Split(out, "\n")
		return len(lines) > 1 && strings.Contains(lines[1], ": tandem ")
	})
	if lines[0] != "CRITICAL: VM db is down" || strings.Contains(lines[1], "etcd") {
		t.Errorf("the status begins with %q", lines[:2])
	}
	command := func(line string) []string {
		return strings.Fields(line[strings.LastIndex(line, ": tandem ")+len(": tandem "):])
	}
	_, said, _ := c.TryOnce("b", command(lines[1])...)
	if !strings.Contains(said, "db can boot from the copy on b") {
		c.Fatalf("the first command says: %s", said)
	}
	c.Ask("b", command(said)...)
	c.reunite()
}

// The old server joins a cluster that was recovered from a backup, and never starts the VM.
func TestOldServerMeetsRecovery(t *testing.T) {
	tier.Long(t)
	c := loseTheOnlyVoter(t)
	c.Ask("b", "cluster", "leave", "--yes")
	c.Ask("b", "cluster", "init", "--name", "b", "--address", c.Address("b"))
	if _, said, _ := c.TryOnce("b", "cluster", "recover", "--from", c.Path("cluster.json"), "--start"); !strings.Contains(said, "keep a off") {
		t.Errorf("the recovery says: %s", said)
	}
	c.AskUntilAccepted("b", "start", "db", "--from-stale", "b", "--yes")
	c.reunite()
}

// A server continues alone, and then gets an earlier state directory back. Its disks stay the VM's, although both logs lack the fork.
func TestRestoredServerKeepsItsWrites(t *testing.T) {
	tier.Long(t)
	c, db := newEmergency(t)
	saved := c.Path("saved.tar")
	c.PowerOff("b")
	c.onDrive("b", func(state string) { c.Run("tar", "-C", state, "--exclude=./disks", "-Scf", saved, ".") })
	c.PowerOn("b")
	c.paired()
	lab.Must(db.Swap("early", "kept"))
	c.PowerOff("a")
	c.AskUntilAccepted("b", "cluster", "dead", "a", "--yes", "--from-stale")
	lab.Must(c.DatabaseAt(emergencyAddress).Swap("late", "kept"))
	c.Until("b has noted the fork", time.Minute, func() bool { _, err := os.Stat(c.Path("b", "state", "disks", ".checked.json")); return err == nil })
	c.PowerOff("b")
	c.onDrive("b", func(state string) {
		c.Run("find", state, "-mindepth", "1", "-maxdepth", "1", "!", "-name", "disks", "-exec", "rm", "-r", "{}", "+")
		c.Run("tar", "-C", state, "-xf", saved)
	})
	c.PowerOn("a")
	c.PowerOn("b")
	if old := lab.Must(c.DatabaseAt(emergencyAddress).Swap("late", "read")); old != "kept" {
		c.Fatalf("the VM has %q for a write that only b had", old)
	}
	c.paired()
}

// onDrive mounts the drive of a machine that is off.
func (c emergency) onDrive(host string, work func(state string)) {
	state := c.Path(host, "state")
	c.Run("mount", "-o", "loop", c.Drive(host), state)
	defer c.Run("umount", state)
	work(state)
}
