// SPDX-License-Identifier: Apache-2.0

//go:build e2e

// Package archive tests archives, rewinds and searches in the history of a VM.
package archive

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"tandem/test/lab"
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
func awaitCommits(l *lab.Lab, k *counter) time.Time {
	l.T.Helper()
	second := time.Now().Truncate(time.Second).Add(time.Second)
	l.Until("more commits", 2*time.Minute, func() bool {
		before, _ := k.at(second)
		now, _ := k.at(time.Now())
		return now > before+10
	})
	return second
}

// nextBase has a VM take a base, and waits for it.
func nextBase(l *lab.Lab, vm string) (took time.Duration) {
	l.T.Helper()
	began := time.Now()
	l.Ask("w", "set", vm, "--start-order", fmt.Sprint(1+l.VM("w", vm).Spec.StartOrder))
	l.Until("a base", 10*time.Minute, func() bool { a := l.VM("w", vm).Archive; return a != nil && a.Base.After(began) })
	return time.Since(began).Round(100 * time.Millisecond)
}

// holdsAsOf checks that a VM has every commit that was acknowledged before a time, and none that began after it.
func holdsAsOf(l *lab.Lab, host, vm, command string, k *counter, t time.Time) {
	l.T.Helper()
	if least, most := k.at(t); least == 0 {
		l.Fatalf("nothing was committed before %v", t)
	} else if has := l.Count(host, vm, command); has < least || has > most {
		l.Fatalf("%s has %d commits as of %v, when %d were acknowledged and %d had begun", vm, has, t, least, most)
	}
}

// rewindInPlace checks that db keeps the files of its disks, and that nobody has to compare all of them.
func rewindInPlace(l *lab.Lab, to time.Time) {
	l.T.Helper()
	file, began := lab.Must(filepath.Glob(l.Path("a/state/disks/db/*.raw")))[0], time.Now()
	before := lab.Must(os.Stat(file))
	if _, said, code := l.Try("a", "rewind", "db", "--to", lab.TimeArgument(to), "--yes"); code != 0 || !os.SameFile(before, lab.Must(os.Stat(file))) {
		l.Fatalf("the rewind has failed, or replaced the disk: %s", said)
	} else {
		l.T.Log(time.Since(began), said)
	}
	l.Until("a resynchronization of what has changed", lab.Patience, func() bool { return strings.Contains(l.Ask("a", "events", "db"), "the changed regions") })
}

// burnDown destroys the three machines with their disks, and makes a new cluster of empty ones.
func burnDown(l *lab.Lab) {
	l.T.Helper()
	l.PowerOff(lab.ThreeMachines...)
	for _, m := range lab.ThreeMachines {
		l.Must(os.Remove(l.Drive(m)))
		l.Format(m)
		l.PowerOn(m)
	}
	l.Found(lab.Network, lab.ThreeMachines...)
}

// The history of a VM goes on through a failover. Rewinds are exact before it, after it and from a later base, and the VM comes back on an empty cluster.
func TestArchive(t *testing.T) {
	t.Parallel()
	const read = "redis-cli get n"
	c := lab.NewTwoServers(t, lab.LANNetwork)
	vault := c.Path("vault")
	key := c.AddArchive(vault)
	c.Create("db", lab.Guest(t), "--disk", "replicated")
	con, db := c.Login("a", "db"), c.Durable()
	first := c.Protected("db").Primary.Node
	c.Ask("a", "set", "db", "--archive", "offsite", "--archive-keep", "7d")
	c.Ask("a", "snapshot", "schedule", "db", "--every", "24h", "--keep", "3")
	k := startCounter(func() error { _, err := db.Ask("INCR n"); return err })
	c.Archived("w", "db", time.Now())
	con.Ask("echo first >/note; sync; echo noted=$?", "noted=0")
	before := awaitCommits(c, k)
	con.Ask("echo second >/note; sync; echo changed=$?", "changed=0")
	c.PowerOff(first)
	host := lab.OtherServer(first)
	awaitCommits(c, k)
	after := awaitCommits(c, k)
	nextBase(c, "db")
	later := awaitCommits(c, k)
	c.PowerOn(first)
	c.Must(k.end())
	c.Archived("w", "db", time.Now())
	if list := c.Timeline(host, "db").Stretches; len(list) != 1 {
		c.Fatalf("the history has a gap: %+v", list)
	}

	for i, moment := range []time.Time{after, later} {
		name := fmt.Sprint("past", i)
		c.Ask(host, "rewind", "db", "--to", lab.TimeArgument(moment), "--as", name)
		holdsAsOf(c, host, name, read, k, moment)
		c.Discard(host, name)
	}
	if then, now := c.Ask(host, "archive", "fetch", "db", "/note", "--at", lab.TimeArgument(before)), c.Ask(host, "archive", "fetch", "db", "/note"); then != "first\n" || now != "second\n" {
		t.Errorf("the file was %q and is %q", then, now)
	}
	c.Ask(host, "archive", "recording", "db", "--from", lab.TimeArgument(before), "--to", lab.TimeArgument(before.Add(time.Second)), "--out", c.Path("recording"))
	c.Run(lab.Binary(t), "replay", c.Path("recording"))
	c.Refused(host, "rewind db --to "+lab.TimeArgument(before), "--yes")
	c.Refused(host, "rewind db --as past --to 2020-01-01T00:00:00Z", "its first moment is")

	burnDown(c)
	c.Ask("a", "archive", "restore", vault, "db", "--key-file", key, "--start")
	holdsAsOf(c, "a", "db", read, k, time.Now())
	if schedule := c.Ask("a", "snapshot", "schedule", "db"); !strings.Contains(schedule, "3") {
		t.Errorf("the schedule was not restored: %s", schedule)
	}
	c.Protected("db")
	rewindInPlace(c, before)
	holdsAsOf(c, "a", "db", read, k, before)

	if c.Count("a", "db", "echo 3 >/proc/sys/vm/drop_caches; grep -c first /note") != 1 {
		t.Error("the disk has not gone back")
	}
	if now := c.Ask("a", "archive", "fetch", "db", "/note", "--at", lab.TimeArgument(later), "--archive", vault, "--key-file", key); now != "second\n" {
		t.Errorf("without the cluster, the file is %q", now)
	}
	if list := c.Timeline("a", "db"); len(list.Branches) != 2 || list.Stretches[1].Continues.Branch != list.Branches[0].ID {
		t.Errorf("the new cluster's branch does not continue the old one: %+v", list)
	}

	// What the rewind has left behind is still there, up to the damage.
	c.Ask("a", "archive", "verify", "db", "--at", lab.TimeArgument(after))
	segments := lab.Must(filepath.Glob(filepath.Join(vault, "*", "log", "*", "*")))
	i, _ := slices.BinarySearchFunc(segments, after.UnixMilli(), func(path string, t int64) int {
		return strings.Compare(filepath.Base(path), fmt.Sprintf("%014d", t))
	})
	c.Must(os.Truncate(segments[i-1], 50))
	c.Refused("a", "archive verify db --at "+lab.TimeArgument(after), "is damaged", "the latest good moment before that is")
}
