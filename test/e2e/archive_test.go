// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"tandem/client"
)

// counter is a client that commits one number after another, and notes when each commit began and when it was acknowledged.
type counter struct {
	stop chan struct{}
	done chan error

	mu           sync.Mutex
	began, acked []time.Time
}

func startCounter(commit func() error) *counter {
	k := &counter{stop: make(chan struct{}), done: make(chan error, 1)}
	go func() { k.done <- k.run(commit) }()
	return k
}

func (k *counter) run(commit func() error) error {
	note := func(list *[]time.Time) {
		k.mu.Lock()
		defer k.mu.Unlock()
		*list = append(*list, time.Now())
	}
	for {
		select {
		case <-k.stop:
			return nil
		case <-time.After(10 * time.Millisecond):
		}
		note(&k.began)
		if err := commit(); err != nil {
			return err
		}
		note(&k.acked)
	}
}

func (k *counter) end() error { close(k.stop); return <-k.done }

// at returns how many commits were acknowledged before a time, and how many had begun.
func (k *counter) at(t time.Time) (acked, began int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	acked, _ = slices.BinarySearchFunc(k.acked, t, time.Time.Compare)
	began, _ = slices.BinarySearchFunc(k.began, t, time.Time.Compare)
	return acked, began
}

// awaitCommits waits for some more commits, and returns a whole second that lies among them.
func (l *lab) awaitCommits(k *counter) time.Time {
	l.t.Helper()
	second := time.Now().Truncate(time.Second).Add(time.Second)
	l.until("more commits", 2*time.Minute, func() bool {
		before, _ := k.at(second)
		now, _ := k.at(time.Now())
		return now > before+10
	})
	return second
}

// addArchive adds the archive offsite, confirms its key, and returns the file with that.
func (l *lab) addArchive(address string, flags ...string) (keyFile string) {
	l.t.Helper()
	keyFile = l.path("offsite.key")
	l.must(os.WriteFile(keyFile, []byte(l.ask("a", append([]string{"archive", "add", "offsite", address}, flags...)...)), 0o600))
	l.ask("a", "archive", "confirm", "offsite", "--key-file", keyFile)
	return keyFile
}

// archived waits until a VM's archive has a time.
func (l *lab) archived(host, vm string, t time.Time) {
	l.t.Helper()
	l.until("the archive of "+vm, 5*time.Minute, func() bool { a := l.vm(host, vm).Archive; return a != nil && a.Saved.After(t) })
}

// nextBase has a VM take a base, and waits for it.
func (l *lab) nextBase(vm string) (took time.Duration) {
	l.t.Helper()
	began := time.Now()
	l.ask("w", "set", vm, "--start-order", fmt.Sprint(1+l.vm("w", vm).Spec.StartOrder))
	l.until("a base", 10*time.Minute, func() bool { a := l.vm("w", vm).Archive; return a != nil && a.Base.After(began) })
	return time.Since(began).Round(100 * time.Millisecond)
}

func (l *lab) timeline(host, vm string) (t client.Timeline) {
	l.t.Helper()
	l.must(json.Unmarshal([]byte(l.ask(host, "archive", "history", vm, "--format", "json")), &t))
	return t
}

func typed(t time.Time) string { return t.Format(time.RFC3339Nano) }

var counted = regexp.MustCompile(`counted=(\d+)\.`)

// count runs a command in a guest that prints a number.
func (l *lab) count(host, vm, command string) int {
	l.t.Helper()
	con := l.console(host, vm)
	defer con.in.Close()
	mark := fmt.Sprint(time.Now().UnixNano())
	con.ask("echo "+mark+"$((1+1))", mark+"2")
	con.typeLine("echo " + mark + "$((1+2)) counted=$(" + command + ").")
	line := con.expect(mark + "3")
	found := counted.FindStringSubmatch(line)
	if found == nil {
		l.fatalf("%s in %s: %s", command, vm, line)
	}
	return must(strconv.Atoi(found[1]))
}

// holdsAsOf checks that a VM has every commit that was acknowledged before a time, and none that began after it.
func (l *lab) holdsAsOf(host, vm, command string, k *counter, t time.Time) {
	l.t.Helper()
	if least, most := k.at(t); least == 0 {
		l.fatalf("nothing was committed before %v", t)
	} else if has := l.count(host, vm, command); has < least || has > most {
		l.fatalf("%s has %d commits as of %v, when %d were acknowledged and %d had begun", vm, has, t, least, most)
	}
}

// rewindInPlace checks that db keeps the files of its disks, and that nobody has to compare all of them.
func (l *lab) rewindInPlace(to time.Time) {
	l.t.Helper()
	file, began := must(filepath.Glob(l.path("a/state/disks/db/*.raw")))[0], time.Now()
	before := must(os.Stat(file))
	if _, said, code := l.try("a", "rewind", "db", "--to", typed(to), "--yes"); code != 0 || !os.SameFile(before, must(os.Stat(file))) {
		l.fatalf("the rewind has failed, or replaced the disk: %s", said)
	} else {
		l.t.Log(time.Since(began), said)
	}
	l.until("a resynchronization of what has changed", patience, func() bool { return strings.Contains(l.ask("a", "events", "db"), "the changed regions") })
}

// discard stops and deletes a VM.
func (l *lab) discard(host, vm string) {
	l.t.Helper()
	l.ask(host, "stop", vm)
	l.ask(host, "delete", vm, "--delete-disks")
}

// burnDown destroys the three machines with their disks, and makes a new cluster of empty ones.
func (l *lab) burnDown() {
	l.t.Helper()
	l.powerOff(threeMachines...)
	for _, m := range threeMachines {
		l.must(os.Remove(l.drive(m)))
		l.format(m)
		l.powerOn(m)
	}
	l.found(labNetwork, threeMachines...)
}

// The history of a VM goes on through a failover. Rewinds are exact before it, after it and from a later base, and the VM comes back on an empty cluster.
func TestArchive(t *testing.T) {
	t.Parallel()
	const read = "redis-cli get n"
	c := newTwoServers(t, lanNetwork)
	vault := c.path("vault")
	key := c.addArchive(vault)
	c.create("db", guest(t), "--disk", "replicated")
	con, db := c.login("a", "db"), c.durable()
	first := c.protected("db").Primary.Node
	c.ask("a", "set", "db", "--archive", "offsite", "--archive-keep", "7d")
	c.ask("a", "snapshot", "schedule", "db", "--every", "24h", "--keep", "3")
	k := startCounter(func() error { _, err := db.ask("INCR n"); return err })
	c.archived("w", "db", time.Now())
	con.ask("echo first >/note; sync; echo noted=$?", "noted=0")
	before := c.awaitCommits(k)
	con.ask("echo second >/note; sync; echo changed=$?", "changed=0")
	c.powerOff(first)
	host := otherServer(first)
	c.awaitCommits(k)
	after := c.awaitCommits(k)
	c.nextBase("db")
	later := c.awaitCommits(k)
	c.powerOn(first)
	c.must(k.end())
	c.archived("w", "db", time.Now())
	if list := c.timeline(host, "db").Stretches; len(list) != 1 {
		c.fatalf("the history has a gap: %+v", list)
	}

	for i, moment := range []time.Time{after, later} {
		name := fmt.Sprint("past", i)
		c.ask(host, "rewind", "db", "--to", typed(moment), "--as", name)
		c.holdsAsOf(host, name, read, k, moment)
		c.discard(host, name)
	}
	if then, now := c.ask(host, "archive", "fetch", "db", "/note", "--at", typed(before)), c.ask(host, "archive", "fetch", "db", "/note"); then != "first\n" || now != "second\n" {
		t.Errorf("the file was %q and is %q", then, now)
	}
	c.ask(host, "archive", "recording", "db", "--from", typed(before), "--to", typed(before.Add(time.Second)), "--out", c.path("recording"))
	c.run(binary(t), "replay", c.path("recording"))
	c.refused(host, "rewind db --to "+typed(before), "--yes")
	c.refused(host, "rewind db --as past --to 2020-01-01T00:00:00Z", "its first moment is")

	c.burnDown()
	c.ask("a", "archive", "restore", vault, "db", "--key-file", key, "--start")
	c.holdsAsOf("a", "db", read, k, time.Now())
	if schedule := c.ask("a", "snapshot", "schedule", "db"); !strings.Contains(schedule, "3") {
		t.Errorf("the schedule was not restored: %s", schedule)
	}
	c.protected("db")
	c.rewindInPlace(before)
	c.holdsAsOf("a", "db", read, k, before)

	if c.count("a", "db", "echo 3 >/proc/sys/vm/drop_caches; grep -c first /note") != 1 {
		t.Error("the disk has not gone back")
	}
	if now := c.ask("a", "archive", "fetch", "db", "/note", "--at", typed(later), "--archive", vault, "--key-file", key); now != "second\n" {
		t.Errorf("without the cluster, the file is %q", now)
	}
	if list := c.timeline("a", "db"); len(list.Branches) != 2 || list.Stretches[1].Continues.Branch != list.Branches[0].ID {
		t.Errorf("the new cluster's branch does not continue the old one: %+v", list)
	}

	// What the rewind has left behind is still there, up to the damage.
	c.ask("a", "archive", "verify", "db", "--at", typed(after))
	segments := must(filepath.Glob(filepath.Join(vault, "*", "log", "*", "*")))
	i, _ := slices.BinarySearchFunc(segments, after.UnixMilli(), func(path string, t int64) int {
		return strings.Compare(filepath.Base(path), fmt.Sprintf("%014d", t))
	})
	c.must(os.Truncate(segments[i-1], 50))
	c.refused("a", "archive verify db --at "+typed(after), "is damaged", "the latest good moment before that is")
}
