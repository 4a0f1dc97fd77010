// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package archive

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"tandem/internal/base/tier"
	"tandem/test/lab"
)

func connectToPostgres(l *lab.Lab) *pgx.Conn {
	l.T.Helper()
	cfg := lab.Must(pgx.ParseConfig("postgres://postgres:tandem@" + lab.LANGuest + "/postgres?sslmode=disable"))
	cfg.DialFunc = func(_ context.Context, _, address string) (net.Conn, error) { return l.Dial(address) }
	var conn *pgx.Conn
	l.Until("PostgreSQL", lab.BootTime, func() (ok bool) { conn, _ = pgx.ConnectConfig(l.T.Context(), cfg); return conn != nil })
	return conn
}

const addRow = "INSERT INTO ledger VALUES (0, 0, md5(random()::text))"

// countInPostgres starts a counter that commits a statement to the guest's database, on one connection.
func countInPostgres(l *lab.Lab, statement string) (*counter, *pgx.Conn) {
	l.T.Helper()
	conn := connectToPostgres(l)
	return startCounter(func() error {
		_, err := conn.Exec(l.T.Context(), statement)
		return err
	}), conn
}

// A client commits to PostgreSQL while hosts, processes and the line to the S3 server fail. Each rewind to a random second
// has every commit that was acknowledged before it, and none that began after it. Then the three machines are destroyed.
func TestArchiveTrial(t *testing.T) {
	needsS3(t)
	const read = "psql -Atc 'SELECT count(*) FROM ledger' postgres"
	img := lab.Prepared(t, lab.PostgresGuest)
	c := lab.NewTwoServers(t, lab.LANNetwork)
	s3 := serveBucket(c)
	s3.delay.Store(int64(50 * time.Millisecond))
	key := c.AddArchive(bucketAddress, "--append-only")
	c.Create("db", img, "--disk", "replicated", "--archive", "offsite", "--archive-keep", "1m", "--timeout", "3s")
	c.Login("a", "db").Ask(lab.UntilPostgres+"; echo up=$?", "up=0")
	k, conn := countInPostgres(c, addRow)
	c.Archived("w", "db", time.Now())
	from := awaitCommits(c, k)

	faults := map[string]func(primary string){
		"the primary's server loses power": func(primary string) { c.PowerOff(primary); awaitCommits(c, k); c.PowerOn(primary) },
		"the primary is killed":            func(primary string) { c.Must(syscall.Kill(c.PID(primary, "db"), syscall.SIGKILL)) },
		"the primary moves":                func(primary string) { c.Ask(primary, "migrate", "db", "--to", lab.OtherServer(primary)) },
		"the line is down":                 func(string) { s3.down.Store(true); time.Sleep(10 * time.Second); s3.down.Store(false) },
		"the line is down, and the primary's server loses power": func(primary string) {
			s3.down.Store(true)
			time.Sleep(3 * time.Second)
			c.PowerOff(primary)
			s3.down.Store(false)
			awaitCommits(c, k)
			c.PowerOn(primary)
		},
	}
	s3.rate.Store(10e6 / 8)
	for round := range 2 {
		for name, fault := range faults { // in a random order
			primary := c.Protected("db").Primary.Node
			c.Ask("a", "set", "db", "--start-order", fmt.Sprint(rand.N(1000))) // a base follows, unless the fault interrupts it
			time.Sleep(rand.N(3 * time.Second))
			t.Logf("%s: round %d: %s", time.Now().Format(time.TimeOnly), round, name)
			fault(primary)
			awaitCommits(c, k)
			c.Until("the cluster has noticed", time.Minute, func() bool { v := c.VM("w", "db"); return v.Primary != nil && c.IsRunning(v.Primary.Node, "db") })
		}
	}
	c.Protected("db")
	until := awaitCommits(c, k)
	s3.rate.Store(0)
	c.Archived("w", "db", time.Now())
	burnDown(c)
	_ = conn.PgConn().Conn().Close() // it ends the commit that nobody answers
	_ = k.end()

	c.Ask("a", "archive", "restore", bucketAddress, "db", "--key-file", key, "--append-only", "--start", "--ft=false")
	has := c.Count("a", "db", read)
	if has > len(k.began) || has == 0 || k.acked[min(has, len(k.acked))-1].Before(until) {
		c.Fatalf("the new cluster has %d of %d commits", has, len(k.acked))
	}
	lab.Report(t, "A new cluster had %d of %d acknowledged commits, and lacked the last %s.", has, len(k.acked), lab.Spell(k.acked[len(k.acked)-1].Sub(k.acked[min(has, len(k.acked))-1])))
	c.Ask("a", "stop", "db", "--yes")
	list := c.Timeline("a", "db").Stretches
	if list[0].Until.Before(until) || s3.deletes.Load() > 0 {
		c.Fatalf("the history up to %v has a gap, or there were %d attempts to delete: %+v", until, s3.deletes.Load(), list)
	}

	s3.delay.Store(0)
	done := 0
	for ; done < tier.Rounds(2); done += 2 {
		var moments [2]time.Time
		var failures [2]string
		var both sync.WaitGroup
		for i, host := range lab.ThreeMachines[:2] {
			moments[i] = from.Add(rand.N(until.Sub(from))).Truncate(time.Second)
			both.Go(func() {
				if _, diag, code := c.Try(host, "rewind", "db", "--to", lab.TimeArgument(moments[i]), "--as", fmt.Sprint("past", done+i)); code != 0 {
					failures[i] = diag
				}
			})
		}
		if both.Wait(); failures != [2]string{} {
			c.Fatalf("the rewinds to %v: %q", moments, failures)
		}
		for i, moment := range moments {
			holdsAsOf(c, "a", fmt.Sprint("past", done+i), read, k, moment)
			c.Discard("a", fmt.Sprint("past", done+i))
		}
		t.Logf("%s: %d rewinds are exact", time.Now().Format(time.TimeOnly), done+2)
	}
	lab.Report(t, "After %d faults in %s, the history had no gap, and each of %d rewinds to a random second was exact.", 2*len(faults), lab.Spell(until.Sub(from)), done)
}

// The history of a VM without a backup, with a disk in a store, follows what an operator does to the VM.
func TestArchiveFollowsChanges(t *testing.T) {
	tier.Trial(t)
	c := lab.NewTwoServers(t, "none")
	c.Run("dd", "if=/dev/urandom", "of="+c.Path("data"), "bs=1M", "count=32")
	c.Start("w", "store", "--listen", c.Address("w")+":10809", "--dir", c.Path("w", "state"), "--export", "data="+c.Path("data"))
	vault := c.Path("vault")
	key := c.AddArchive(vault)
	c.Create("db", lab.Guest(t), "--disk", "nbd://"+c.Address("w")+"/db,size=2G", "--disk", "empty", "--ft=false", "--archive", "offsite", "--timeout", "3s")
	con := c.Login("a", "db")
	host := func() string { return c.VM("a", "db").Primary.Node }
	notes := map[string]time.Time{}
	after := func(what string, change func()) {
		t.Helper()
		t.Logf("%s: %s", time.Now().Format(time.TimeOnly), what)
		change()
		c.Archived("w", "db", time.Now())
		mark := fmt.Sprint("note", len(notes))
		con.Ask("echo "+what+" >/note; sync; echo "+mark+"=$?", mark+"=0")
		time.Sleep(200 * time.Millisecond)
		notes[what] = time.Now()
		time.Sleep(200 * time.Millisecond)
	}
	const fill = "dd if=/dev/urandom of=/dev/vdb bs=1M count=4 oflag=direct conv=notrunc 2>/dev/null"
	after("booted", func() {})
	after("attached", func() {
		c.Ask("a", "disk", "attach", "db", "nbd://"+c.Address("w")+"/data")
		con.Succeeds(fill)
	})
	after("resized", func() { c.Ask("a", "disk", "resize", "db", "1", "128M"); con.Succeeds(fill + " seek=100") })
	after("moved its disk", func() { c.Ask("a", "disk", "move", "db", "1", "replicated"); con.Succeeds(fill + " seek=10") })
	after("restarted its daemon", func() { c.RestartDaemon(host()); con = c.Console("w", "db") })
	after("got a backup", func() { c.Ask("a", "ft", "enable", "db"); c.Protected("db") })
	after("was reset", func() { c.Ask("a", "reset", "db", "--yes"); con.Expect(lab.Ready) })
	sum := "dd if=/dev/vdb bs=1M iflag=direct 2>/dev/null | md5sum | tr -dc 0-9 | cut -c-9"
	want := c.Count("a", "db", sum)
	after("detached", func() { c.Ask("a", "disk", "detach", "db", "1", "--yes") })
	t.Log(c.Ask("a", "archive", "history", "db"))
	stretches := len(c.Timeline("a", "db").Stretches)
	after("was off", func() {
		c.Ask("a", "shutdown", "db")
		c.Ask("a", "start", "db")
		con = c.Login("a", "db")
	})
	if list := c.Timeline("a", "db").Stretches; stretches > 4 || len(list) != stretches+1 { // a disk has come, become replicated, and gone
		c.Fatalf("there were %d stretches, and now there are %+v", stretches, list)
	}
	for what, at := range notes {
		if note := c.Ask("b", "archive", "fetch", "db", "/note", "--at", lab.TimeArgument(at)); note != what+"\n" {
			t.Errorf("after the VM %s, its note is %q", what, note)
		}
	}
	for _, how := range [][]string{nil, {"--boot"}} {
		c.Ask("b", append([]string{"rewind", "db", "--to", lab.TimeArgument(notes["was reset"]), "--as", "past"}, how...)...)
		if got := c.Count("b", "past", sum); got != want {
			t.Errorf("with %v, the second disk has the sum %d instead of %d", how, got, want)
		}
		c.Discard("b", "past")
	}

	// A pack is lost. The rehearsal finds that, and the next base does without it.
	c.Must(os.Remove(newestPack(vault)))
	c.Refused("a", "archive verify db", "is missing")
	c.Until("a new base", 5*time.Minute, func() bool { a := c.VM("a", "db").Archive; return a.VerifyError != "" && a.Base.After(a.Verified) })
	c.Ask("a", "archive", "verify", "db")
	time.Sleep(time.Second)
	if out, diag, code := lab.Tandem(t, "archive", "prune", vault, "--key-file", key, "--keep", "1s", "--daily", "0", "--override-periods", "--yes"); code != 0 || strings.Contains(out, "deleted 0") {
		t.Errorf("pruning: exit code %d: %s%s", code, out, diag)
	}
	c.Ask("a", "archive", "verify", "db")
	c.Refused("a", "archive fetch db /note --at "+lab.TimeArgument(notes["booted"]), "its first moment is")
}

// newestPack returns a pack that the newest base has written, and so needs. A pack's name begins with the time of its base.
func newestPack(vault string) string {
	return slices.Max(lab.Must(filepath.Glob(vault + "/*/packs/*")))
}
