// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
)

// durable connects to the guest's database, which then flushes each write before it answers.
func (l *lab) durable() *redis {
	l.t.Helper()
	db := l.databaseAt(lanGuest + ":6379")
	if s, err := db.ask("CONFIG SET appendfsync always"); err != nil || s != "+OK" {
		l.fatalf("appendfsync: %q, %v", s, err)
	}
	return db
}

// holds checks that a database has the last writes of a writer that had some acknowledged. One
// more write may have been under way.
func (l *lab) holds(db *redis, acked int) {
	l.t.Helper()
	for i := max(acked-keys, 0); i < acked; i++ {
		if _, err := fmt.Fprintf(db.c, "GET w%d\r\n", i%keys); err != nil {
			l.fatalf("%v", err)
		}
		if got, err := db.value(); got != fmt.Sprint("v", i) && (i+keys != acked || got != fmt.Sprint("v", acked)) {
			l.fatalf("write %d of %d acknowledged ones reads as %q, %v", i, acked, got, err)
		}
	}
}

// Each of the three machines loses power in turn and comes back, at random moments and also during
// a resynchronization. A client that writes over one connection loses nothing, and the two disks
// are equal in the end.
func TestPowerLoss(t *testing.T) {
	t.Parallel()
	c := newTwoServers(t, lanNetwork)
	c.create("db", guest(t), "--disk", "replicated", "--disk", "replicated,size=256M")
	con := c.login("a", "db")
	// Writes that nobody flushes keep the disks apart, and give each resynchronization work.
	con.typeLine("(while sleep 0.2; do dd if=/dev/urandom of=/dev/vdb bs=64k count=8 seek=$((RANDOM % 4000)) oflag=direct conv=notrunc; done) >/dev/null 2>&1 &")
	w := startWriter(c.durable())
	var waits spread
	cut := func(machine, role string) {
		t.Helper()
		w.gap()
		c.powerOff(machine)
		before := w.answers()
		c.until("the client is answered without "+machine, time.Minute, func() bool { return w.answers() > before+20 || w.failed() != nil })
		time.Sleep(rand.N(2 * time.Second))
		c.powerOn(machine)
		if err := w.failed(); err != nil {
			c.fatalf("%s, the %s, lost power: %v", machine, role, err)
		}
		waits = append(waits, w.gap())
		t.Logf("%s, the %s, lost power: the client waited %v", machine, role, waits[len(waits)-1].Round(time.Millisecond))
	}
	between := time.Duration(0)
	for round := range tier.Rounds(3) {
		v := c.protected("db")
		between = max(between, w.gap())
		time.Sleep(rand.N(3 * time.Second))
		machine := []string{"a", "w", "a", "b", "w", "b"}[round%6] // each server as the primary, and as the backup
		role := map[string]string{v.Primary.Node: "primary", v.Backup.Node: "backup", "w": "witness"}[machine]
		cut(machine, role)
		if round%3 == 0 {
			c.until("a resynchronization", 3*time.Minute, func() bool {
				v = c.vm("w", "db")
				return v.Protected || v.Backup != nil && v.Backup.State == "syncing"
			})
			between = max(between, w.gap())
			cut(machine, "returning backup")
		}
	}
	c.protected("db")
	acked, err := w.end()
	if err != nil {
		c.fatalf("%v", err)
	}
	report(t, "In %d power losses, none of %d acknowledged writes was lost. The client waited %s, and %s at most between them.",
		len(waits), acked, waits.summary(), spell(between))
	if events := c.ask("a", "events", "db"); !strings.Contains(events, "(the changed regions)") {
		t.Errorf("no resynchronization was incremental:\n%s", events)
	}
	c.sameDisks("db")
}

// After a power cut of all machines the VM starts by itself with every acknowledged write, even
// if the primary's server stays off. It does not start from a stale disk until an operator has
// been told what that loses and accepts it.
func TestPowerCut(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newTwoServers(t, lanNetwork)
	c.create("db", guest(t), "--disk", "replicated")
	c.login("a", "db")
	primary := c.protected("db").Primary.Node
	backup := otherServer(primary)
	c.until("the backup has marked its disk", time.Minute, func() bool {
		mark, _ := os.ReadFile(c.path(backup, "state", "disks", "db", "disks.tandem"))
		return strings.Contains(string(mark), "current")
	})
	write := func(cut ...string) (acked int) {
		db := c.durable()
		if _, err := db.ask("FLUSHALL"); err != nil {
			c.fatalf("%v", err)
		}
		w := startWriter(db)
		c.until("some writes", time.Minute, func() bool { return w.answers() > 100 })
		c.powerOff(cut...)
		db.c.Close()
		acked, _ = w.end()
		return acked
	}
	acked := write(threeMachines...)
	c.powerOn(backup)
	c.powerOn("w")
	c.login(backup, "db")
	c.holds(c.durable(), acked)

	// Now only the former backup has the newest writes, and the other server comes up first.
	stale, current := primary, backup
	acked = write(current, "w")
	c.powerOn(stale)
	c.powerOn("w")
	c.until("the status names the missing server", time.Minute, func() bool {
		return strings.Contains(c.vm(stale, "db").Detail, "current copy of its disks is on "+current)
	})
	c.refused(stale, "start db --from-stale "+stale+" --yes", "cluster dead "+current)
	c.ask1(stale, "cluster", "dead", current) // which lets a VM on a shared disk restart at once
	c.refused(stale, "start db --from-stale "+stale, "is lost", "--yes")
	if v := c.vm(stale, "db"); v.Primary.Node != current || v.Next != nil {
		c.fatalf("the VM starts from a stale disk: %+v", v)
	}
	c.powerOn(current)
	c.login(stale, "db")
	c.holds(c.durable(), acked)

	// The operator gives up a server that has newer writes. When it returns, it follows the other, and keeps those writes aside.
	current = c.protected("db").Primary.Node
	stale = otherServer(current)
	c.powerOff(stale)
	newer := write(current)
	c.powerOn(stale)
	c.ask1(stale, "cluster", "dead", current)
	c.ask1(stale, "start", "db", "--from-stale", stale, "--yes")
	c.login(stale, "db")
	c.holds(c.durable(), acked)
	c.powerOn(current)
	if v := c.protected("db"); v.Primary.Node != stale || !slices.ContainsFunc(v.DiskCopies, func(d client.DiskCopy) bool { return d.Host == current }) {
		c.fatalf("the server that returned does not follow: %+v", v)
	}
	c.sameDisks("db")
	aside := slices.DeleteFunc(c.disks(stale), func(f client.ReplicatedFile) bool { return f.State != client.DiskSetAside })
	if len(aside) != 1 || aside[0].Host != current {
		c.fatalf("set aside: %+v, want the copy on %s", aside, current)
	}
	c.ask(stale, "create", "rescue", "--image", guest(t), "--memory", "256M", "--disk", aside[0].Disk, "--network", "tap:rescue0,bridge=br0", "--start")
	c.login(stale, "rescue")
	c.holds(c.durable(), newer)
}
