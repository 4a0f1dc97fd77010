// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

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

	"tandem/internal/base/tier"

	"github.com/jackc/pgx/v5"
)

func (l *lab) connectToPostgres() *pgx.Conn {
	l.t.Helper()
	cfg := must(pgx.ParseConfig("postgres://postgres:tandem@" + lanGuest + "/postgres?sslmode=disable"))
	cfg.DialFunc = func(_ context.Context, _, address string) (net.Conn, error) { return l.dial(address) }
	var conn *pgx.Conn
	l.until("PostgreSQL", bootTime, func() (ok bool) { conn, _ = pgx.ConnectConfig(l.t.Context(), cfg); return conn != nil })
	return conn
}

const addRow = "INSERT INTO ledger VALUES (0, 0, md5(random()::text))"

// countInPostgres starts a counter that commits a statement to the guest's database, on one connection.
func (l *lab) countInPostgres(statement string) (*counter, *pgx.Conn) {
	l.t.Helper()
	conn := l.connectToPostgres()
	return startCounter(func() error {
		_, err := conn.Exec(l.t.Context(), statement)
		return err
	}), conn
}

// A client commits to PostgreSQL while hosts, processes and the line to the S3 server fail. Each rewind to a random second
// has every commit that was acknowledged before it, and none that began after it. Then the three machines are destroyed.
func TestArchiveTrial(t *testing.T) {
	needsS3(t)
	const read = "psql -Atc 'SELECT count(*) FROM ledger' postgres"
	img := prepared(t, postgresGuest)
	c := newTwoServers(t, lanNetwork)
	s3 := c.serveBucket()
	s3.delay.Store(int64(50 * time.Millisecond))
	key := c.addArchive(bucketAddress, "--append-only")
	c.create("db", img, "--disk", "replicated", "--archive", "offsite", "--archive-keep", "1m", "--timeout", "3s")
	c.login("a", "db").ask(untilPostgres+"; echo up=$?", "up=0")
	k, conn := c.countInPostgres(addRow)
	c.archived("w", "db", time.Now())
	from := c.awaitCommits(k)

	faults := map[string]func(primary string){
		"the primary's server loses power": func(primary string) { c.powerOff(primary); c.awaitCommits(k); c.powerOn(primary) },
		"the primary is killed":            func(primary string) { c.must(syscall.Kill(c.pid(primary, "db"), syscall.SIGKILL)) },
		"the primary moves":                func(primary string) { c.ask(primary, "migrate", "db", "--to", otherServer(primary)) },
		"the line is down":                 func(string) { s3.down.Store(true); time.Sleep(10 * time.Second); s3.down.Store(false) },
		"the line is down, and the primary's server loses power": func(primary string) {
			s3.down.Store(true)
			time.Sleep(3 * time.Second)
			c.powerOff(primary)
			s3.down.Store(false)
			c.awaitCommits(k)
			c.powerOn(primary)
		},
	}
	s3.rate.Store(10e6 / 8)
	for round := range 2 {
		for name, fault := range faults { // in a random order
			primary := c.protected("db").Primary.Node
			c.ask("a", "set", "db", "--start-order", fmt.Sprint(rand.N(1000))) // a base follows, unless the fault interrupts it
			time.Sleep(rand.N(3 * time.Second))
			t.Logf("%s: round %d: %s", time.Now().Format(time.TimeOnly), round, name)
			fault(primary)
			c.awaitCommits(k)
			c.until("the cluster has noticed", time.Minute, func() bool { v := c.vm("w", "db"); return v.Primary != nil && c.isRunning(v.Primary.Node, "db") })
		}
	}
	c.protected("db")
	until := c.awaitCommits(k)
	s3.rate.Store(0)
	c.archived("w", "db", time.Now())
	c.burnDown()
	_ = conn.PgConn().Conn().Close() // it ends the commit that nobody answers
	_ = k.end()

	c.ask("a", "archive", "restore", bucketAddress, "db", "--key-file", key, "--append-only", "--start", "--ft=false")
	has := c.count("a", "db", read)
	if has > len(k.began) || has == 0 || k.acked[min(has, len(k.acked))-1].Before(until) {
		c.fatalf("the new cluster has %d of %d commits", has, len(k.acked))
	}
	report(t, "A new cluster had %d of %d acknowledged commits, and lacked the last %s.", has, len(k.acked), spell(k.acked[len(k.acked)-1].Sub(k.acked[min(has, len(k.acked))-1])))
	c.ask("a", "stop", "db")
	list := c.timeline("a", "db").Stretches
	if list[0].Until.Before(until) || s3.deletes.Load() > 0 {
		c.fatalf("the history up to %v has a gap, or there were %d attempts to delete: %+v", until, s3.deletes.Load(), list)
	}

	s3.delay.Store(0)
	done := 0
	for ; done < tier.Rounds(2); done += 2 {
		var moments [2]time.Time
		var failures [2]string
		var both sync.WaitGroup
		for i, host := range threeMachines[:2] {
			moments[i] = from.Add(rand.N(until.Sub(from))).Truncate(time.Second)
			both.Go(func() {
				if _, diag, code := c.try(host, "rewind", "db", "--to", typed(moments[i]), "--as", fmt.Sprint("past", done+i)); code != 0 {
					failures[i] = diag
				}
			})
		}
		if both.Wait(); failures != [2]string{} {
			c.fatalf("the rewinds to %v: %q", moments, failures)
		}
		for i, moment := range moments {
			c.holdsAsOf("a", fmt.Sprint("past", done+i), read, k, moment)
			c.discard("a", fmt.Sprint("past", done+i))
		}
		t.Logf("%s: %d rewinds are exact", time.Now().Format(time.TimeOnly), done+2)
	}
	report(t, "After %d faults in %s, the history had no gap, and each of %d rewinds to a random second was exact.", 2*len(faults), spell(until.Sub(from)), done)
}

// The history of a VM without a backup, with a disk in a store, follows what an operator does to the VM.
func TestArchiveFollowsChanges(t *testing.T) {
	tier.Trial(t)
	c := newTwoServers(t, "none")
	c.run("dd", "if=/dev/urandom", "of="+c.path("data"), "bs=1M", "count=32")
	c.start("w", "store", "--listen", c.address("w")+":10809", "--folder", c.path("w", "state"), "--export", "data="+c.path("data"))
	vault := c.path("vault")
	key := c.addArchive(vault)
	c.create("db", guest(t), "--disk", "nbd://"+c.address("w")+"/db,size=2G", "--disk", "empty", "--ft=false", "--archive", "offsite", "--timeout", "3s")
	con := c.login("a", "db")
	host := func() string { return c.vm("a", "db").Primary.Node }
	notes := map[string]time.Time{}
	after := func(what string, change func()) {
		t.Helper()
		t.Logf("%s: %s", time.Now().Format(time.TimeOnly), what)
		change()
		c.archived("w", "db", time.Now())
		mark := fmt.Sprint("note", len(notes))
		con.ask("echo "+what+" >/note; sync; echo "+mark+"=$?", mark+"=0")
		time.Sleep(200 * time.Millisecond)
		notes[what] = time.Now()
		time.Sleep(200 * time.Millisecond)
	}
	const fill = "dd if=/dev/urandom of=/dev/vdb bs=1M count=4 oflag=direct conv=notrunc 2>/dev/null"
	after("booted", func() {})
	after("attached", func() {
		c.ask("a", "disk", "attach", "db", "nbd://"+c.address("w")+"/data")
		con.succeeds(fill)
	})
	after("resized", func() { c.ask("a", "disk", "resize", "db", "1", "128M"); con.succeeds(fill + " seek=100") })
	after("moved its disk", func() { c.ask("a", "disk", "move", "db", "1", "replicated"); con.succeeds(fill + " seek=10") })
	after("restarted its daemon", func() { c.restartDaemon(host()); con = c.console("w", "db") })
	after("got a backup", func() { c.ask("a", "ft", "enable", "db"); c.protected("db") })
	after("was reset", func() { c.ask("a", "reset", "db"); con.expect(ready) })
	sum := "dd if=/dev/vdb bs=1M iflag=direct 2>/dev/null | md5sum | tr -dc 0-9 | cut -c-9"
	want := c.count("a", "db", sum)
	after("detached", func() { c.ask("a", "disk", "detach", "db", "1", "--yes") })
	t.Log(c.ask("a", "archive", "history", "db"))
	stretches := len(c.timeline("a", "db").Stretches)
	after("was off", func() {
		c.ask("a", "shutdown", "db")
		c.ask("a", "start", "db")
		con = c.login("a", "db")
	})
	if list := c.timeline("a", "db").Stretches; stretches > 4 || len(list) != stretches+1 { // a disk has come, become replicated, and gone
		c.fatalf("there were %d stretches, and now there are %+v", stretches, list)
	}
	for what, at := range notes {
		if note := c.ask("b", "archive", "fetch", "db", "/note", "--at", typed(at)); note != what+"\n" {
			t.Errorf("after the VM %s, its note is %q", what, note)
		}
	}
	for _, how := range [][]string{nil, {"--boot"}} {
		c.ask("b", append([]string{"rewind", "db", "--to", typed(notes["was reset"]), "--as", "past"}, how...)...)
		if got := c.count("b", "past", sum); got != want {
			t.Errorf("with %v, the second disk has the sum %d instead of %d", how, got, want)
		}
		c.discard("b", "past")
	}

	// A pack is lost. The rehearsal finds that, and the next base does without it.
	c.must(os.Remove(newestPack(vault)))
	c.refused("a", "archive verify db", "is missing")
	c.until("a new base", 5*time.Minute, func() bool { a := c.vm("a", "db").Archive; return a.VerifyError != "" && a.Base.After(a.Verified) })
	c.ask("a", "archive", "verify", "db")
	time.Sleep(time.Second)
	if out, diag, code := tandem(t, "archive", "prune", vault, "--key-file", key, "--keep", "1s", "--daily", "0"); code != 0 || strings.Contains(out, "deleted 0") {
		t.Errorf("pruning: exit code %d: %s%s", code, out, diag)
	}
	c.ask("a", "archive", "verify", "db")
	c.refused("a", "archive fetch db /note --at "+typed(notes["booted"]), "its first moment is")
}

// restartDaemon kills the daemon of a host, but not its VMs, and starts it again.
func (l *lab) restartDaemon(host string) {
	l.t.Helper()
	l.must(syscall.Kill(l.daemon(host), syscall.SIGKILL))
	time.Sleep(3 * time.Second)
	l.startDaemon(host)
}

// daemon returns the process of a machine's daemon.
func (l *lab) daemon(host string) int {
	l.t.Helper()
	pids := l.pids(host)
	i := slices.IndexFunc(pids, func(pid int) bool {
		line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		return strings.Contains(string(line), "\x00node\x00") || strings.Contains(string(line), "\x00witness\x00")
	})
	if i < 0 {
		l.fatalf("%s has no daemon", host)
	}
	return pids[i]
}

// newestPack returns a pack that the newest base has written, and so needs. A pack's name begins with the time of its base.
func newestPack(vault string) string {
	return slices.Max(must(filepath.Glob(vault + "/*/packs/*")))
}

// A guest on KVM that checks its own memory and registers is archived without a backup, then through a failover, and is
// rewound to both times.
func TestKVMArchive(t *testing.T) {
	tier.Trial(t)
	bed := newTestBed(t)
	guest := scribbler{pages: 256, stride: 4096, rest: 100, round: 8192}.build(bed)
	if !bed.forCluster() {
		return
	}
	l := newLab(t, threeMachines...)
	l.formCluster(threeMachines...)
	l.addArchive(l.path("vault"))
	l.must(os.WriteFile(l.path("guest"), must(os.ReadFile(guest)), 0o644)) // the replicas' user can read that
	l.ask("a", "create", "tiny", "--kernel", l.path("guest"), "--engine", "kvm", "--memory", "16M", "--network", "none", "--timeout", "9s", "--max-lag", "5s",
		"--hang-timeout", "10m", "--archive", "offsite", "--start")
	var moments []time.Time
	mark := func() {
		l.archived("w", "tiny", time.Now().Add(time.Second))
		moments = append(moments, l.vm("w", "tiny").Archive.Saved)
		t.Logf("the archive has %v", moments)
	}
	goesOn := func(vm string) {
		printed := func() (all string) {
			for _, file := range must(filepath.Glob(l.path("*/state/console", vm+"*"))) {
				all += string(must(os.ReadFile(file)))
			}
			return all
		}
		before := len(printed())
		l.until(vm+" goes on", bootTime, func() bool { time.Sleep(time.Second); return len(printed()) >= before+3 })
		if faults := strings.Trim(printed(), "."); faults != "" {
			l.fatalf("%s has printed %.40q: see testdata/scribbler.s", vm, faults)
		}
	}
	goesOn("tiny")
	l.console("a", "tiny").typeLine("") // it uses all its pages from now on
	mark()
	l.ask("a", "ft", "enable", "tiny")
	primary := l.protected("tiny").Primary.Node
	protected := time.Now()
	l.until("the log from before the backup's start is uploaded", 5*time.Minute, func() bool { // a new base may overtake it
		list := l.timeline("w", "tiny").Stretches
		return len(list) == 1 && list[0].Until.After(protected)
	})
	l.crash(primary)
	mark()
	host := otherServer(primary)
	l.ask(host, "stop", "tiny")
	if list := l.timeline(host, "tiny").Stretches; len(list) != 1 {
		t.Errorf("the history has a gap: %+v", list)
	}
	for i, moment := range moments {
		name := fmt.Sprint("past", i)
		t.Log(l.ask(host, "rewind", "tiny", "--to", typed(moment), "--as", name))
		goesOn(name)
		l.ask(host, "stop", name)
	}
}
