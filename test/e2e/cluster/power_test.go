// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// holds checks that a database has the last writes of a writer that had some acknowledged. One
// more write may have been under way.
func holds(l *lab.Lab, db *lab.Redis, acked int) {
	l.T.Helper()
	for i := max(acked-lab.WriterKeys, 0); i < acked; i++ {
		if _, err := fmt.Fprintf(db.C, "GET w%d\r\n", i%lab.WriterKeys); err != nil {
			l.Fatalf("%v", err)
		}
		if got, err := db.Value(); got != fmt.Sprint("v", i) && (i+lab.WriterKeys != acked || got != fmt.Sprint("v", acked)) {
			l.Fatalf("write %d of %d acknowledged ones reads as %q, %v", i, acked, got, err)
		}
	}
}

// Each of the three machines loses power in turn and comes back, at random moments and also during
// a resynchronization. A client that writes over one connection loses nothing, and the two disks
// are equal in the end.
func TestPowerLoss(t *testing.T) {
	t.Parallel()
	c := lab.NewTwoServers(t, lab.LANNetwork)
	c.Create("db", lab.Guest(t), "--disk", "replicated", "--disk", "replicated,size=256M")
	con := c.Login("a", "db")
	// Writes that nobody flushes keep the disks apart, and give each resynchronization work.
	con.TypeLine("(while sleep 0.2; do dd if=/dev/urandom of=/dev/vdb bs=64k count=8 seek=$((RANDOM % 4000)) oflag=direct conv=notrunc; done) >/dev/null 2>&1 &")
	w := lab.StartWriter(c.Durable())
	var waits lab.Spread
	cut := func(machine, role string) {
		t.Helper()
		w.Gap()
		c.PowerOff(machine)
		before := w.Answers()
		c.Until("the client is answered without "+machine, time.Minute, func() bool { return w.Answers() > before+20 || w.Failed() != nil })
		time.Sleep(rand.N(2 * time.Second))
		c.PowerOn(machine)
		if err := w.Failed(); err != nil {
			c.Fatalf("%s, the %s, lost power: %v", machine, role, err)
		}
		waits = append(waits, w.Gap())
		t.Logf("%s, the %s, lost power: the client waited %v", machine, role, waits[len(waits)-1].Round(time.Millisecond))
	}
	between := time.Duration(0)
	for round := range tier.Rounds(3) {
		v := c.Protected("db")
		between = max(between, w.Gap())
		time.Sleep(rand.N(3 * time.Second))
		machine := []string{"a", "w", "a", "b", "w", "b"}[round%6] // each server as the primary, and as the backup
		role := map[string]string{v.Primary.Node: "primary", v.Backup.Node: "backup", "w": "witness"}[machine]
		cut(machine, role)
		if round%3 == 0 {
			c.Until("a resynchronization", 3*time.Minute, func() bool {
				v = c.VM("w", "db")
				return v.Protected || v.Backup != nil && v.Backup.State == "syncing"
			})
			between = max(between, w.Gap())
			cut(machine, "returning backup")
		}
	}
	c.Protected("db")
	acked, err := w.End()
	if err != nil {
		c.Fatalf("%v", err)
	}
	lab.Report(t, "In %d power losses, none of %d acknowledged writes was lost. The client waited %s, and %s at most between them.",
		len(waits), acked, waits.Summary(), lab.Spell(between))
	if events := c.Ask("a", "events", "db"); !strings.Contains(events, "(the changed regions)") {
		t.Errorf("no resynchronization was incremental:\n%s", events)
	}
	c.SameDisks("db")
}

// After a power cut of all machines the VM starts by itself with every acknowledged write, even
// if the primary's server stays off. It does not start from a stale disk until an operator has
// been told what that loses and accepts it.
func TestPowerCut(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := lab.NewTwoServers(t, lab.LANNetwork)
	c.Create("db", lab.Guest(t), "--disk", "replicated")
	c.Login("a", "db")
	primary := c.Protected("db").Primary.Node
	backup := lab.OtherServer(primary)
	c.Until("the backup has marked its disk", time.Minute, func() bool {
		mark, _ := os.ReadFile(c.Path(backup, "state", "disks", "db", "disks.tandem"))
		return strings.Contains(string(mark), "current")
	})
	write := func(cut ...string) (acked int) {
		db := c.Durable()
		if _, err := db.Ask("FLUSHALL"); err != nil {
			c.Fatalf("%v", err)
		}
		w := lab.StartWriter(db)
		c.Until("some writes", time.Minute, func() bool { return w.Answers() > 100 })
		c.PowerOff(cut...)
		db.C.Close()
		acked, _ = w.End()
		return acked
	}
	acked := write(lab.ThreeMachines...)
	c.PowerOn(backup)
	c.PowerOn("w")
	c.Login(backup, "db")
	holds(c, c.Durable(), acked)

	// Now only the former backup has the newest writes, and the other server comes up first.
	stale, current := primary, backup
	acked = write(current, "w")
	c.PowerOn(stale)
	c.PowerOn("w")
	c.Until("the status names the missing server", time.Minute, func() bool {
		return strings.Contains(c.VM(stale, "db").Detail, "current copy of its disks is on "+current)
	})
	c.Refused(stale, "start db --from-stale "+stale+" --yes", "cluster dead "+current)
	c.AskUntilAccepted(stale, "cluster", "dead", current) // which lets a VM on a shared disk restart at once
	c.Refused(stale, "start db --from-stale "+stale, "is lost", "--yes")
	if v := c.VM(stale, "db"); v.Primary.Node != current || v.Next != nil {
		c.Fatalf("the VM starts from a stale disk: %+v", v)
	}
	c.PowerOn(current)
	c.Login(stale, "db")
	holds(c, c.Durable(), acked)

	// The operator gives up a server that has newer writes. When it returns, it follows the other, and keeps those writes aside.
	current = c.Protected("db").Primary.Node
	stale = lab.OtherServer(current)
	c.PowerOff(stale)
	newer := write(current)
	c.PowerOn(stale)
	c.AskUntilAccepted(stale, "cluster", "dead", current)
	c.AskUntilAccepted(stale, "start", "db", "--from-stale", stale, "--yes")
	c.Login(stale, "db")
	holds(c, c.Durable(), acked)
	c.PowerOn(current)
	if v := c.Protected("db"); v.Primary.Node != stale || !slices.ContainsFunc(v.DiskCopies, func(d client.DiskCopy) bool { return d.Host == current }) {
		c.Fatalf("the server that returned does not follow: %+v", v)
	}
	c.SameDisks("db")
	holds(c, rescue(c, stale, current), newer)
}

// rescue starts a VM from the only disk that is set aside, which must be on the given server, and connects to its database.
func rescue(c *lab.Lab, asked, server string) *lab.Redis {
	c.T.Helper()
	aside := slices.DeleteFunc(c.Disks(asked), func(f client.ReplicatedFile) bool { return f.State != client.DiskSetAside })
	if len(aside) != 1 || aside[0].Host != server {
		c.Fatalf("set aside: %+v, want the copy on %s", aside, server)
	}
	c.Ask(asked, "create", "rescue", "--image", lab.Guest(c.T), "--memory", "256M", "--disk", aside[0].Disk, "--network", "tap:rescue0,bridge=br0", "--start")
	c.Login(asked, "rescue")
	return c.Durable()
}

// Each server continues alone in turn. The first one rejoins when it returns, and keeps the writes and the VMs that only it has.
func TestBothContinueAlone(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := lab.NewTwoServers(t, lab.LANNetwork)
	c.Create("db", lab.Guest(t), "--disk", "replicated")
	c.Login("a", "db")
	first := c.Protected("db").Primary.Node
	second := lab.OtherServer(first)
	c.PowerOff(second, lab.Witness)
	c.AskUntilAccepted(first, "cluster", "dead", second, lab.Witness, "--yes")
	lab.Must(c.Durable().Ask("SET only here"))
	c.AskUntilAccepted(first, "create", "new", "--image", lab.Guest(t), "--memory", "256M")

	c.PowerOff(first)
	c.PowerOn(second)
	c.Until("the second server continues alone", 2*time.Minute, func() bool {
		_, _, _ = c.Try(second, "cluster", "dead", first, lab.Witness, "--yes") // its member may not have started yet
		return strings.Contains(c.VM(second, "db").Detail, "--from-stale "+second)
	})
	c.AskUntilAccepted(second, "start", "db", "--from-stale", second, "--yes")
	c.Login(second, "db")

	c.PowerOn(first)
	c.PowerOn(lab.Witness)
	c.ProtectedOn(second, "db")
	if primary := c.ProtectedOn(first, "db"); primary != second {
		c.Fatalf("the VM runs on %s, which has continued first", primary)
	}
	c.SameDisks("db")
	if got, err := rescue(c, second, first).Swap("only", "now"); got != "here" {
		c.Fatalf("the write that only %s had reads as %q, %v", first, got, err)
	}
	c.AskUntilAccepted(first, "cluster", "recover", "--from", c.Path(first, "state", "before-rejoin.json"))
	if v := c.VM(second, "new"); v.Name != "new" {
		c.Fatalf("the VM that only %s had is lost: %+v", first, v)
	}
}

// The later word counts even if its server loses power at once. The witness follows its server, which has no vote in a cluster without VMs.
func TestWitnessFollowsItsServer(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := lab.NewTwoServers(t, lab.LANNetwork)
	awaitRoles := func(host string, want ...string) {
		t.Helper()
		c.Until(fmt.Sprint("the members of etcd are ", want), 2*time.Minute, func() bool {
			var nodes []client.NodeInfo
			out, _, _ := c.Try(host, "nodes", "--format", "json")
			return json.Unmarshal([]byte(out), &nodes) == nil && slices.EqualFunc(nodes, want, func(n client.NodeInfo, role string) bool { return n.Etcd == role })
		})
	}
	continueAlone := func(server string) {
		t.Helper()
		c.Until(server+" continues alone", 2*time.Minute, func() bool { // its member may not have started yet
			out, _, _ := c.Try(server, "cluster", "dead", lab.OtherServer(server), lab.Witness, "--yes")
			return strings.Contains(out, "continues alone")
		})
	}
	awaitRoles("a", "voter", "voter", "voter")
	c.PowerOff("b", lab.Witness)
	continueAlone("a")
	c.PowerOn(lab.Witness)
	awaitRoles("a", "voter", "", "spare")
	c.PowerOff("a", lab.Witness)
	c.PowerOn("b")
	continueAlone("b")
	c.PowerOff("b")

	c.PowerOn("a")
	awaitRoles("a", "voter", "", "spare")
	c.PowerOn("b")
	awaitRoles("b", "spare", "voter", "")
	c.PowerOn(lab.Witness)
	awaitRoles("b", "voter", "voter", "voter")
}
