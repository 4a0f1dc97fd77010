// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package archive

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/core/history"
	"tandem/test/lab"
)

const shopAddress = "10.99.0.60"

// numberWrites runs in web. One session of PostgreSQL, through nginx, commits 1, 2, 3 and so on, each with the session's number.
const numberWrites = `(seq 1000000000 | sed "s/.*/INSERT INTO ledger VALUES (pg_backend_pid(), &, ''); SELECT pg_sleep(0.01);/" | ` +
	`PGPASSWORD=tandem psql -q -v ON_ERROR_STOP=1 'host=127.0.0.1 user=postgres sslmode=disable' >/dev/null 2>/root/errors &)`

// shop is nginx and PostgreSQL in two protected guests, with their archive on an S3 server.
type shop struct {
	*lab.Lab
	s3  *s3Link
	key string
}

// openShop gives each guest 512 MiB of memory, and a second disk with some GiB of random data.
func openShop(t *testing.T, gib int) shop {
	needsS3(t)
	web, db := lab.Prepared(t, lab.WebGuest), lab.Prepared(t, lab.PostgresGuest)
	s := shop{Lab: lab.NewFilteredLAN(t)}
	s.s3 = serveBucket(s.Lab)
	s.key = s.AddArchive(bucketAddress, "--append-only")
	both := []string{"--memory", "512M", "--timeout", "3s", "--archive", "offsite", "--archive-verify", "0"}
	s.Network = "route:private"
	createFilled(s.Lab, "db", db, gib, history.BlockSize, append(both, "--host", "a", "--start-order", "1", "--service-port", "5432", "--allow", "tcp:5432,from=web")...)
	s.Network = "route:" + shopAddress
	createFilled(s.Lab, "web", web, gib, history.BlockSize, append(both, "--host", "b", "--start-order", "2", "--allow", "tcp:443")...)
	s.Until("PostgreSQL answers", lab.BootTime, func() bool { return s.VM("w", "db").GuestAnswers.Verdict == client.Yes })
	s.awaitSafety()
	s.Console("a", "web").Succeeds(lab.StartWeb + " && " + numberWrites)
	return s
}

func (s shop) awaitProtection() {
	s.UntilEvery("both are protected", time.Hour, 200*time.Millisecond, func() bool { return s.VM("w", "db").Protected && s.VM("w", "web").Protected })
}

func (s shop) awaitSafety() {
	s.awaitProtection()
	now := time.Now()
	s.UntilEvery("both are archived", time.Hour, time.Second, func() bool {
		return !slices.ContainsFunc([]string{"db", "web"}, func(vm string) bool { a := s.VM("w", vm).Archive; return a == nil || a.Saved.Before(now) })
	})
}

// writesOn checks that the session in web still commits, and that the database has each of its numbers once. It returns the last.
func (s shop) writesOn(conn *pgx.Conn) (last int) {
	s.T.Helper()
	first := -1
	s.Until("the session of web goes on", 3*time.Minute, func() bool {
		var rows, numbers, sessions int
		s.Must(conn.QueryRow(s.T.Context(), "SELECT coalesce(max(n), 0), count(*), count(DISTINCT n), count(DISTINCT teller) FROM ledger WHERE n > 0").Scan(&last, &rows, &numbers, &sessions))
		if rows != last || numbers != last || sessions > 1 {
			s.Fatalf("the ledger has %d rows, with %d of the numbers up to %d, from %d sessions", rows, numbers, last, sessions)
		}
		if first < 0 {
			first = last
		}
		return last > first+10
	})
	return last
}

// restore returns the first session on a new cluster, and when the command began.
func (s shop) restore() (conn *pgx.Conn, began time.Time) {
	began = time.Now()
	out, said, code := s.Try("a", "archive", "restore", bucketAddress, "--all", "--start", "--key-file", s.key, "--append-only")
	if s.T.Log(out, said); code != 0 {
		s.Fatalf("the restore has failed")
	}
	return s.ConnectThroughWeb(shopAddress), began
}

// The site is destroyed at random moments, while the clocks of its servers are two seconds apart. nginx and PostgreSQL agree each time,
// and the session between them stays open.
func TestSiteTrial(t *testing.T) {
	s := openShop(t, 0)
	s.s3.delay.Store(int64(50 * time.Millisecond))
	conn, rounds := s.ConnectThroughWeb(shopAddress), tier.Rounds(3)
	for round := range rounds {
		archived := s.writesOn(conn)
		if round == 0 || rand.N(3) > 0 {
			s.awaitSafety()
		} else { // the VMs may have no backup yet, and no base of their own
			archived = 0
		}
		s.StepClock(lab.ThreeMachines[rand.N(2)], 2*time.Second)
		time.Sleep(rand.N(15 * time.Second))
		burnDown(s.Lab)
		_ = conn.PgConn().Conn().Close() // its server is gone
		if conn, _ = s.restore(); s.writesOn(conn) < archived {
			t.Fatalf("round %d: the database lacks some of the %d writes that were archived", round, archived)
		}
	}
	lab.Report(t, "After each of %d fires, nginx and PostgreSQL agreed, and their first session was still open.", rounds)
}

// The time to the first answer after a fire, over 100 Mbit/s and 50 ms, with two sizes of disks.
func TestMeasureSiteLoss(t *testing.T) {
	for _, gib := range []int{0, 2} {
		t.Run(fmt.Sprint(gib, "GiB"), func(t *testing.T) {
			s := openShop(t, gib)
			s.writesOn(s.ConnectThroughWeb(shopAddress))
			s.awaitSafety()
			burnDown(s.Lab)
			s.s3.becomeRemote()
			s.s3.downloaded.Store(0)
			conn, began := s.restore()
			commit := func() error { _, err := conn.Exec(t.Context(), addRow); return err }
			s.Must(commit())
			answered, needed, k := time.Since(began), s.s3.downloaded.Load(), startCounter(commit)
			s.awaitProtection()
			protected := time.Since(began)
			s.Must(k.end())
			var took []time.Duration
			for i, acked := range k.acked {
				took = append(took, acked.Sub(k.began[i]))
			}
			slices.Sort(took)
			t.Logf("the first answer came after %s and %d MB; both VMs were protected after %s and %d MB; meanwhile %d commits took %s in the median, %s at 99 %% and %s at most",
				lab.Spell(answered), needed/1e6, lab.Spell(protected), s.s3.downloaded.Load()/1e6, len(took), lab.Spell(took[len(took)/2]), lab.Spell(took[len(took)*99/100]), lab.Spell(slices.Max(took)))
			s.writesOn(conn)
		})
	}
}
