// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"tandem/internal/core/history"
)

// createWithData starts PostgreSQL's image as the VM db, with a second disk that is full. Each block of that has some random bytes.
func (l *lab) createWithData(img string, gib, random int, flags ...string) {
	l.t.Helper()
	l.create("db", img, append(flags, "--disk", "replicated", "--disk", fmt.Sprintf("replicated,size=%dG", gib), "--memory", "384M", "--timeout", "3s", "--start=false")...)
	id := strings.TrimPrefix(l.vm("a", "db").Spec.Disks[1].Address(), "replicated:")
	file := must(os.OpenFile(must(filepath.Glob(l.path("?/state/disks/db", id+".raw")))[0], os.O_WRONLY|os.O_SYNC, 0))
	defer file.Close()
	part := bytes.Repeat([]byte("data"), 4<<20)
	for range gib << 30 / len(part) {
		for block := range slices.Chunk(part, history.BlockSize) {
			must(rand.Read(block[:random]))
		}
		must(file.Write(part))
	}
	l.ask("a", "start", "db")
}

// freeSpace returns that of a host's drive, in bytes.
func (l *lab) freeSpace(host string) int64 {
	var st syscall.Statfs_t
	l.must(syscall.Statfs(l.path(host, "state"), &st))
	return int64(st.Bavail) * st.Bsize
}

// A protected VM with 20 GiB of data goes back by ten busy minutes. Before that, its server lists the versions of two files.
func TestMeasureRewind(t *testing.T) {
	needsS3(t)
	img, c := measured(t, postgresGuest), newLab(t, threeMachines...)
	c.driveSize = "40G"
	c.equip(lanNetwork)
	c.found(labNetwork, threeMachines...)
	s3 := c.serveBucket()
	c.addArchive(bucketAddress, "--append-only")
	c.createWithData(img, 20, 512)
	con := c.busyPostgres()
	c.ask("a", "set", "db", "--archive", "offsite", "--archive-verify", "0")
	c.until("a backup and a base", time.Hour, func() bool {
		time.Sleep(time.Second)
		v := c.vm("a", "db")
		return v.Protected && v.Archive != nil && !v.Archive.Base.IsZero()
	})
	con.succeeds("dd if=/dev/zero of=/dev/vdb count=8 conv=fsync") // only a flush lets the copies forget their first synchronization
	s3.becomeRemote()
	k, conn := c.countInPostgres(payment)
	defer conn.PgConn().Conn().Close()
	time.Sleep(2 * time.Minute)
	moment := c.awaitCommits(k)
	t.Log("the moment is", moment)
	con.succeeds("echo new >/root/note; sync")
	time.Sleep(7 * time.Minute)
	for _, path := range []string{"/etc/passwd", "/root/note"} {
		began := time.Now()
		t.Logf("%sthe versions of %s took %s", c.ask(c.vm("a", "db").Primary.Node, "archive", "versions", "db", path), path, spell(time.Since(began)))
	}
	time.Sleep(time.Until(moment.Add(10 * time.Minute)))

	s3.downloaded.Store(0)
	began, free, used := time.Now(), c.freeSpace("a"), int64(0)
	gauge := startCounter(func() error { used = max(used, free-c.freeSpace("a")); return nil })
	out, diag, _ := c.try("a", "rewind", "db", "--to", typed(moment), "--yes")
	must(c.connectToPostgres().Exec(t.Context(), "SELECT"))
	back := time.Now()
	c.must(gauge.end())
	acked, _ := k.at(back)
	t.Logf("%s%sthe rewind took %s, %d MB of downloads and %d MB of space; clients were not served for %s",
		diag, out, spell(back.Sub(began)), s3.downloaded.Load()/1e6, used/1e6, spell(back.Sub(k.acked[acked-1])))
	c.protected("db")
	t.Logf("the VM was protected again after %s:\n%s", spell(time.Since(back)), c.ask("a", "events", "db"))
	c.holdsAsOf("a", "db", "psql -Atc 'SELECT count(*) FROM ledger' postgres", k, moment)
}

// A VM with 1 GiB of random data comes back on an empty cluster.
func TestMeasureRestore(t *testing.T) {
	needsS3(t)
	img, c := measured(t, postgresGuest), newTwoServers(t, "none")
	s3 := c.serveBucket()
	key := c.addArchive(bucketAddress, "--append-only")
	c.createWithData(img, 1, history.BlockSize, "--ft=false")
	c.login("a", "db").succeeds(untilPostgres)
	c.ask("a", "set", "db", "--archive", "offsite")
	c.archived("w", "db", time.Now())
	c.burnDown()
	s3.becomeRemote()
	s3.downloaded.Store(0)
	began, stored := time.Now(), s3.bytes.Load()
	c.ask("a", "archive", "restore", bucketAddress, "db", "--key-file", key, "--start")
	took := time.Since(began)
	t.Logf("the VM ran after %s; the archive has %d MB, which makes %.0f %% of the line's rate, and %d MB were downloaded",
		spell(took), stored/1e6, 100*float64(stored)/took.Seconds()/float64(s3.rate.Load()), s3.downloaded.Load()/1e6)
}
