// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package archive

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

	"github.com/minio/minio-go/v7"

	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// busyPostgres boots PostgreSQL in the VM db, and gives it the tables of pgbench.
func busyPostgres(l *lab.Lab) *lab.Console {
	l.T.Helper()
	con := l.Login("a", "db")
	con.Succeeds(lab.UntilPostgres + "; pgbench -i -q -s 5 postgres 2>/dev/null; sync")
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
	img, c := lab.Measured(t, lab.PostgresGuest), lab.NewTwoServers(t, lab.LANNetwork)
	c.Must(errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o700)))
	c.Run("cp", c.AddArchive(filepath.Join(dir, "plant")), filepath.Join(dir, "key"))
	c.Create("db", img, "--disk", "replicated", "--memory", "384M", "--ft=false")
	con := busyPostgres(c)
	con.Succeeds("echo first >/root/note; sync")
	c.Ask("a", "set", "db", "--archive", "offsite", "--archive-verify", "0")
	k, _ := countInPostgres(c, payment)
	c.Archived("w", "db", time.Now())
	h := busyHour{From: awaitCommits(c, k)}
	time.Sleep(rand.N(30 * time.Minute))
	con.Succeeds("echo second >/root/note; sync")
	time.Sleep(rand.N(29 * time.Minute))
	lab.Must(connectToPostgres(c).Exec(t.Context(), "DROP TABLE total"))
	h.Dropped = time.Now()
	time.Sleep(time.Until(h.From.Add(time.Hour)))
	c.Must(k.end())
	h.Commits = len(k.acked)
	c.Must(os.WriteFile(filepath.Join(dir, "hour.json"), lab.Must(json.Marshal(h)), 0o600))
}

// upload copies a directory into the bucket, past the line.
func (s *s3Link) upload(ctx context.Context, parent, dir string) error {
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
	l := lab.New(t)
	l.Must(json.Unmarshal(lab.Must(os.ReadFile(filepath.Join(dir, "hour.json"))), &h))
	s3 := serveBucket(l)
	l.Must(s3.upload(t.Context(), dir, "plant"))
	s3.becomeRemote()
	t.Logf("the hour has %d commits, and the table was dropped at %v", h.Commits, h.Dropped)
	for name, args := range map[string][]string{
		"history":       {"history", "db"},
		"unchanged":     {"versions", "db", "/etc/passwd"},
		"between-bases": {"versions", "db", "/etc/passwd", "--to", lab.TimeArgument(h.From.Add(55 * time.Minute))},
		"changed":       {"versions", "db", "/root/note"},
		"bisect":        {"bisect", "db", "--good", lab.TimeArgument(h.From), "--port", "5432", "--check", hasTable("total")},
	} {
		t.Run(name, func(t *testing.T) {
			began := time.Now()
			cmd := l.InWorld(append([]string{lab.Binary(t), "archive"}, append(args, "--archive", bucketAddress, "--key-file", filepath.Join(dir, "key"))...)...)
			cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
			if err := cmd.Run(); err != nil {
				t.Error(err)
			}
			t.Logf("%s, %d requests, %d MB", lab.Spell(time.Since(began)), s3.requests.Swap(0), s3.downloaded.Swap(0)/1e6)
		})
	}
}

// A client drops tables at random moments of a busy history with failovers, and bisect names each second.
func TestBisectTrial(t *testing.T) {
	tier.Trial(t)
	img, c := lab.Prepared(t, lab.PostgresGuest), lab.NewTwoServers(t, lab.LANNetwork)
	c.AddArchive(c.Path("vault"))
	c.Create("db", img, "--disk", "replicated", "--timeout", "3s")
	c.Login("a", "db").Succeeds(lab.UntilPostgres)
	admin, drops := connectToPostgres(c), make([]lab.Span, tier.Rounds(2))
	for i := range drops {
		lab.Must(admin.Exec(t.Context(), fmt.Sprintf("CREATE TABLE orders%d ()", i)))
	}
	k, _ := countInPostgres(c, addRow)
	c.Ask("a", "set", "db", "--archive", "offsite")
	c.Archived("w", "db", time.Now())
	good, failovers := awaitCommits(c, k), 0
	for i := range drops {
		if i%3 == 1 {
			nextBase(c, "db")
			c.Must(syscall.Kill(c.PID(c.Protected("db").Primary.Node, "db"), syscall.SIGKILL))
			failovers++
		}
		time.Sleep(rand.N(4 * time.Second))
		drops[i] = lab.InOwnSecond(func() { lab.Must(admin.Exec(t.Context(), fmt.Sprint("DROP TABLE orders", i))) })
	}
	c.Archived("w", "db", awaitCommits(c, k))
	c.Must(k.end())
	bad := time.Now()
	c.Ask("a", "stop", "db", "--yes")
	for i, dropped := range drops {
		c.Bisects(dropped, "db", "--good", lab.TimeArgument(good), "--bad", lab.TimeArgument(bad), "--port", "5432", "--check", hasTable(fmt.Sprint("orders", i)))
	}
	if !t.Failed() {
		lab.Report(t, "Each of %d dropped tables was traced to its second, in %s of history with %d failovers.", len(drops), lab.Spell(bad.Sub(good)), failovers)
	}
}
