// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"tandem/internal/base/tier"

	"github.com/minio/minio-go/v7"
)

// busyPostgres boots PostgreSQL in the VM db, and gives it the tables of pgbench.
func (l *lab) busyPostgres() *console {
	l.t.Helper()
	con := l.login("a", "db")
	con.succeeds(untilPostgres + "; pgbench -i -q -s 5 postgres 2>/dev/null; sync")
	return con
}

const payment = "UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid = (SELECT (random() * 500000)::int); " + addRow

// hasTable is a check for bisect.
func hasTable(name string) string {
	return "PGPASSWORD=tandem psql -h $HOST -p $PORT -U postgres -c 'SELECT FROM " + name + " LIMIT 1'"
}

// busyHour says what has happened in a history.
type busyHour struct {
	From, Dropped time.Time
	Commits       int
}

// recordHour archives an hour of PostgreSQL into a directory. A file changes once in it, and a table is dropped.
func recordHour(t *testing.T, dir string) {
	img, c := measured(t, postgresGuest), newTwoServers(t, lanNetwork)
	c.must(errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o700)))
	c.run("cp", c.addArchive(filepath.Join(dir, "plant")), filepath.Join(dir, "key"))
	c.create("db", img, "--disk", "replicated", "--memory", "384M", "--ft=false")
	con := c.busyPostgres()
	con.succeeds("echo first >/root/note; sync")
	c.ask("a", "set", "db", "--archive", "offsite", "--archive-verify", "0")
	k, _ := c.countInPostgres(payment)
	c.archived("w", "db", time.Now())
	h := busyHour{From: c.awaitCommits(k)}
	time.Sleep(rand.N(30 * time.Minute))
	con.succeeds("echo second >/root/note; sync")
	time.Sleep(rand.N(29 * time.Minute))
	must(c.connectToPostgres().Exec(t.Context(), "DROP TABLE total"))
	h.Dropped = time.Now()
	time.Sleep(time.Until(h.From.Add(time.Hour)))
	c.must(k.end())
	h.Commits = len(k.acked)
	c.must(os.WriteFile(filepath.Join(dir, "hour.json"), must(json.Marshal(h)), 0o600))
}

// upload copies a directory into the bucket, past the line.
func (s *line) upload(ctx context.Context, parent, dir string) error {
	bucket := s3Client(s.inside)
	return fs.WalkDir(os.DirFS(parent), dir, func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			_, err = bucket.FPutObject(ctx, "backups", name, filepath.Join(parent, name), minio.PutObjectOptions{DisableContentSha256: true})
		}
		return err
	})
}

// A laptop searches a busy hour over a slow line.
func TestMeasureSearch(t *testing.T) {
	needsS3(t)
	tier.Trial(t)
	dir := tier.Input(t, "TANDEM_HISTORY")
	if _, err := os.Stat(filepath.Join(dir, "hour.json")); err != nil && !t.Run("record", func(t *testing.T) { recordHour(t, dir) }) {
		return
	}
	var h busyHour
	l := newLab(t)
	l.must(json.Unmarshal(must(os.ReadFile(filepath.Join(dir, "hour.json"))), &h))
	s3 := l.serveBucket()
	l.must(s3.upload(t.Context(), dir, "plant"))
	s3.becomeRemote()
	t.Logf("the hour has %d commits, and the table was dropped at %v", h.Commits, h.Dropped)
	for name, args := range map[string][]string{
		"history":       {"history", "db"},
		"unchanged":     {"versions", "db", "/etc/passwd"},
		"between-bases": {"versions", "db", "/etc/passwd", "--to", typed(h.From.Add(55 * time.Minute))},
		"changed":       {"versions", "db", "/root/note"},
		"bisect":        {"bisect", "db", "--good", typed(h.From), "--port", "5432", "--check", hasTable("total")},
	} {
		t.Run(name, func(t *testing.T) {
			began := time.Now()
			cmd := l.inWorld(append([]string{binary(t), "archive"}, append(args, "--archive", bucketAddress, "--key-file", filepath.Join(dir, "key"))...)...)
			cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
			if err := cmd.Run(); err != nil {
				t.Error(err)
			}
			t.Logf("%s, %d requests, %d MB", spell(time.Since(began)), s3.requests.Swap(0), s3.downloaded.Swap(0)/1e6)
		})
	}
}

// A client drops tables at random moments of a busy history with failovers, and bisect names each second.
func TestBisectTrial(t *testing.T) {
	tier.Trial(t)
	img, c := prepared(t, postgresGuest), newTwoServers(t, lanNetwork)
	c.addArchive(c.path("vault"))
	c.create("db", img, "--disk", "replicated", "--timeout", "3s")
	c.login("a", "db").succeeds(untilPostgres)
	admin, drops := c.connectToPostgres(), make([]span, tier.Rounds(2))
	for i := range drops {
		must(admin.Exec(t.Context(), fmt.Sprintf("CREATE TABLE orders%d ()", i)))
	}
	k, _ := c.countInPostgres(addRow)
	c.ask("a", "set", "db", "--archive", "offsite")
	c.archived("w", "db", time.Now())
	good, failovers := c.awaitCommits(k), 0
	for i := range drops {
		if i%3 == 1 {
			c.nextBase("db")
			c.must(syscall.Kill(c.pid(c.protected("db").Primary.Node, "db"), syscall.SIGKILL))
			failovers++
		}
		time.Sleep(rand.N(4 * time.Second))
		drops[i] = inOwnSecond(func() { must(admin.Exec(t.Context(), fmt.Sprint("DROP TABLE orders", i))) })
	}
	c.archived("w", "db", c.awaitCommits(k))
	c.must(k.end())
	bad := time.Now()
	c.ask("a", "stop", "db")
	for i, dropped := range drops {
		c.bisects(dropped, "db", "--good", typed(good), "--bad", typed(bad), "--port", "5432", "--check", hasTable(fmt.Sprint("orders", i)))
	}
	if !t.Failed() {
		report(t, "Each of %d dropped tables was traced to its second, in %s of history with %d failovers.", len(drops), spell(bad.Sub(good)), failovers)
	}
}
