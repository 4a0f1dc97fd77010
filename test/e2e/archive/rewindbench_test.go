// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package archive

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
	"tandem/internal/host/volume"
	"tandem/test/lab"
)

// createWithData starts PostgreSQL's image as the VM db, with a second disk that is full. Each block of that has some random bytes.
func createWithData(l *lab.Lab, img string, gib, random int, flags ...string) {
	l.T.Helper()
	createFilled(l, "db", img, gib, random, append(flags, "--memory", "384M", "--timeout", "3s")...)
}

// createFilled is createWithData for any VM.
func createFilled(l *lab.Lab, vm, img string, gib, random int, flags ...string) {
	l.T.Helper()
	l.Create(vm, img, append(flags, "--disk", "replicated", "--disk", fmt.Sprintf("replicated,size=%dG", max(gib, 1)), "--start=false")...)
	id := strings.TrimPrefix(volume.Parse(l.VM("a", vm).Spec.Disks[1]).Address(), "replicated:")
	file := lab.Must(os.OpenFile(lab.Must(filepath.Glob(l.Path("?/state/disks", vm, id+".raw")))[0], os.O_WRONLY|os.O_SYNC, 0))
	defer file.Close()
	part := bytes.Repeat([]byte("data"), 4<<20)
	for range gib << 30 / len(part) {
		for block := range slices.Chunk(part, history.BlockSize) {
			lab.Must(rand.Read(block[:random]))
		}
		lab.Must(file.Write(part))
	}
	l.Ask("a", "start", vm)
}

// freeSpace returns that of a host's drive, in bytes.
func freeSpace(l *lab.Lab, host string) int64 {
	var st syscall.Statfs_t
	l.Must(syscall.Statfs(l.Path(host, "state"), &st))
	return int64(st.Bavail) * st.Bsize
}

// A protected VM with 20 GiB of data goes back by ten busy minutes. Before that, its server lists the versions of two files.
func TestMeasureRewind(t *testing.T) {
	needsS3(t)
	img, c := lab.Measured(t, lab.PostgresGuest), lab.New(t, lab.ThreeMachines...)
	c.DriveSize = "40G"
	c.Equip(lab.LANNetwork)
	c.Found(lab.Network, lab.ThreeMachines...)
	s3 := serveBucket(c)
	c.AddArchive(bucketAddress, "--append-only")
	createWithData(c, img, 20, 512)
	con := busyPostgres(c)
	c.Ask("a", "set", "db", "--archive", "offsite", "--archive-verify", "0")
	c.UntilEvery("a backup and a base", time.Hour, time.Second, func() bool {
		v := c.VM("a", "db")
		return v.Protected && v.Archive != nil && !v.Archive.Base.IsZero()
	})
	con.Succeeds("dd if=/dev/zero of=/dev/vdb count=8 conv=fsync") // only a flush lets the copies forget their first synchronization
	s3.becomeRemote()
	k, conn := countInPostgres(c, payment)
	defer conn.PgConn().Conn().Close()
	time.Sleep(2 * time.Minute)
	moment := awaitCommits(c, k)
	t.Log("the moment is", moment)
	con.Succeeds("echo new >/root/note; sync")
	time.Sleep(7 * time.Minute)
	for _, path := range []string{"/etc/passwd", "/root/note"} {
		began := time.Now()
		t.Logf("%sthe versions of %s took %s", c.Ask(c.VM("a", "db").Primary.Node, "archive", "versions", "db", path), path, lab.Spell(time.Since(began)))
	}
	time.Sleep(time.Until(moment.Add(10 * time.Minute)))

	s3.downloaded.Store(0)
	began, free, used := time.Now(), freeSpace(c, "a"), int64(0)
	gauge := startCounter(func() error { used = max(used, free-freeSpace(c, "a")); return nil })
	out, diag, _ := c.Try("a", "rewind", "db", "--to", lab.TimeArgument(moment), "--yes")
	lab.Must(connectToPostgres(c).Exec(t.Context(), "SELECT"))
	back := time.Now()
	c.Must(gauge.end())
	acked, _ := k.at(back)
	t.Logf("%s%sthe rewind took %s, %d MB of downloads and %d MB of space; clients were not served for %s",
		diag, out, lab.Spell(back.Sub(began)), s3.downloaded.Load()/1e6, used/1e6, lab.Spell(back.Sub(k.acked[acked-1])))
	c.Protected("db")
	t.Logf("the VM was protected again after %s:\n%s", lab.Spell(time.Since(back)), c.Ask("a", "events", "db"))
	holdsAsOf(c, "a", "db", "psql -Atc 'SELECT count(*) FROM ledger' postgres", k, moment)
}
