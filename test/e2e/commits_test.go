// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sys/unix"

	"tandem/internal/base/tier"
	"tandem/internal/cli/stage"
	"tandem/internal/host/control"
)

// databasesGuest has three databases that flush each commit.
var databasesGuest = stage.Recipe{Name: "databases", Packages: []string{"postgresql", "redis-server", "sqlite3", "socat"}, Size: 2 << 30, Prepare: untilPostgres + `
start-stop-daemon -S -c postgres -x /usr/bin/psql -- -v ON_ERROR_STOP=1 -c "
	ALTER ROLE postgres PASSWORD 'tandem';
	CREATE ROLE root SUPERUSER LOGIN;
	CREATE TABLE commits (client int, n int)" &&
pgbench -i -q -s 5 postgres &&
sqlite3 /var/tmp/commits.db 'CREATE TABLE commits (n)'`}

// postgres connects to the PostgreSQL of the guest at lanGuest, once it answers.
func (l *lab) postgres() (conn *pgx.Conn) {
	l.t.Helper()
	cfg, err := pgx.ParseConfig(fmt.Sprintf("postgres://postgres:tandem@%s:%d/postgres?sslmode=disable", lanGuest, postgresPort))
	l.must(err)
	cfg.DialFunc = func(_ context.Context, _, addr string) (net.Conn, error) { return l.dial(addr) }
	l.until("PostgreSQL", bootTime, func() bool {
		conn, err = pgx.ConnectConfig(l.t.Context(), cfg)
		return err == nil
	})
	l.t.Cleanup(func() { _ = conn.PgConn().Conn().Close() })
	return conn
}

func commit(ctx context.Context, conn *pgx.Conn, client, n int) error {
	_, err := conn.Exec(ctx, "INSERT INTO commits VALUES ($1, $2)", client, n)
	return err
}

// copyStatus asks the copy of a VM on a host. The status is empty if there is none.
func (l *lab) copyStatus(host, vm string) control.Status {
	status, _ := control.NewClient(l.path(host, "run", "vms", vm, "control.sock")).Status()
	return status
}

// Clients commit to PostgreSQL while the backup is 20 ms away, and the guest's flushes do not wait for it. Then the
// backup's drive stands still for a moment, and all machines lose power. The VM starts on the backup's server, and has
// every commit that was acknowledged.
func TestPowerCutUnderPostgres(t *testing.T) {
	tier.Trial(t)
	c := newTwoServers(t, lanNetwork)
	line := newDelayLine(c)
	c.create("db", prepared(t, databasesGuest), "--disk", "replicated", "--memory", "512M", "--timeout", "1s")
	total := 0
	for round := range tier.Rounds(1) {
		conns := []*pgx.Conn{c.postgres(), c.postgres(), c.postgres()}
		primary := c.protected("db").Primary.Node
		backup := otherServer(primary)
		line.separate(backup, 20*time.Millisecond)
		c.showsDistance(primary, backup)
		before := c.copyStatus(primary, "db")
		ctx, stop := context.WithCancel(t.Context())
		acked := make([]int, len(conns))
		var clients sync.WaitGroup
		for i, conn := range conns {
			clients.Go(func() {
				for commit(ctx, conn, round*len(conns)+i, acked[i]) == nil {
					acked[i]++
				}
			})
		}
		var after control.Status
		c.until("200 flushes", time.Minute, func() bool { after = c.copyStatus(primary, "db"); return after.Flushes >= before.Flushes+200 })
		flushes, waited := after.Flushes-before.Flushes, after.FlushWaits-before.FlushWaits
		if t.Logf("the guest waited for the backup at %d of %d flushes", waited, flushes); waited == flushes || after.Epoch != before.Epoch {
			c.fatalf("no flush was deferred, or the pair did not last: %+v", after)
		}
		c.stallThenCut(backup)
		stop()
		clients.Wait()
		c.powerOn(backup)
		c.powerOn(labWitness)
		conn := c.postgres()
		for i, n := range acked {
			var have int
			c.must(conn.QueryRow(t.Context(), "SELECT count(*) FROM commits WHERE client = $1 AND n < $2", round*len(conns)+i, n).Scan(&have))
			if total += n; have != n || n == 0 {
				c.fatalf("client %d was told of %d commits, and the disk on %s has %d", i, n, backup, have)
			}
		}
		c.powerOn(primary)
	}
	report(t, "After %d power cuts of all machines, the backup's disk had all %d acknowledged commits.", tier.Rounds(1), total)
}

// showsDistance checks that doctor on one host finds at least the shortest round trip of a delay line of 20 ms to another.
func (l *lab) showsDistance(from, to string) {
	l.t.Helper()
	out, _ := exec.Command("ip", "netns", "exec", l.ns(from), binary(l.t), "doctor", "--offline", "--run", l.path(from, "run"), "--state", l.path(from, "state")).Output()
	found := regexp.MustCompile(`round trips.* ([0-9.]+) ms to ` + to + `.*`).FindSubmatch(out)
	if found == nil || must(strconv.ParseFloat(string(found[1]), 64)) < 16 {
		l.fatalf("doctor does not show the distance:\n%s", out)
	}
	l.t.Logf("%s", found[0])
}

// stallThenCut blocks the writes of one server for half a second, and then cuts the power of all machines. An answer
// that did not wait for that server's flush leaves meanwhile.
func (l *lab) stallThenCut(host string) {
	l.t.Helper()
	dir := l.path(host, "state")
	l.run("fsfreeze", "--freeze", dir)
	time.Sleep(500 * time.Millisecond)
	for _, m := range l.members {
		for _, pid := range l.pids(m) {
			_ = unix.Kill(pid, unix.SIGSTOP) // it may have ended
		}
	}
	l.must(exec.Command("fsfreeze", "--unfreeze", dir).Run())
	l.powerOff(l.members...)
}

// A guest that uses most of its memory is rebooted, reset, ballooned and saved, and gets another disk. With the
// default timeout none of that costs the VM a copy. TANDEM_MEMORY is how many MiB are in use.
func TestLargeGuestKeepsItsCopies(t *testing.T) {
	tier.Trial(t)
	used := 8192
	_, _ = fmt.Sscan(os.Getenv("TANDEM_MEMORY"), &used)
	memory := fmt.Sprint(used+512, "M")
	c := newLab(t, threeMachines...)
	c.nodeFlags = []string{"--memory", fmt.Sprint(used+2048, "M")}
	c.network = "none"
	c.found(labNetwork, c.startAll()...)
	c.create("db", guest(t), "--disk", "replicated", "--memory", memory, "--timeout", "300ms")
	con := c.login("a", "db")
	pair := c.protected("db")
	store := fmt.Sprintf("nbd://%s/more", c.address(labWitness))
	c.run("truncate", "-s", "100G", c.path("more.raw"))
	c.start(labWitness, "store", "--listen", c.address(labWitness)+":10809", "--export", "more="+c.path("more.raw"))
	steps := 0
	do := func(command string) {
		steps++
		con.typeLine(fmt.Sprintf("%s; echo step%d=$?", command, steps))
		con.expect(fmt.Sprintf("step%d=0", steps))
	}
	fill := fmt.Sprintf("mount -t tmpfs -o size=%dM none /mnt && dd if=/dev/zero of=/mnt/x bs=1M count=%d", used+1, used)
	lasts := func(what string) {
		t.Helper()
		now, events := c.protected("db"), c.ask("a", "events", "db")
		if now.Epoch != pair.Epoch {
			c.fatalf("%s has cost the VM a copy:\n%s", what, events)
		}
		t.Logf("the pair has lasted through %s", what)
	}
	do(fill)
	lasts("filling " + fmt.Sprint(used) + " MiB")
	c.ask("a", "snapshot", "create", "db")
	lasts("a snapshot")
	c.ask("a", "disk", "attach", "db", store)
	lasts("attaching a disk")
	con.typeLine("reboot")
	con.expect(ready)
	lasts("a reboot")
	c.ask("a", "reset", "db")
	con.expect(ready)
	lasts("a reset")
	c.ask("a", "memory", "db", "512M", "--yes")
	do(`until [ $(awk '/MemFree/ { print $2 }' /proc/meminfo) -lt 600000 ]; do sleep 1; done`)
	lasts("ballooning")
}

// startAll starts the daemon of each host, and returns the hosts.
func (l *lab) startAll() []string {
	for _, m := range l.members {
		l.startDaemon(m)
	}
	return l.members
}
