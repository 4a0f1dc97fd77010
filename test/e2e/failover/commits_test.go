// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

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
	"tandem/test/lab"
)

// databasesGuest has three databases that flush each commit.
var databasesGuest = stage.Recipe{Name: "databases", Packages: []string{"postgresql", "redis-server", "sqlite3", "socat"}, Size: 2 << 30, Prepare: lab.OpenRedis + lab.UntilPostgres + `
start-stop-daemon -S -c postgres -x /usr/bin/psql -- -v ON_ERROR_STOP=1 -c "
	ALTER ROLE postgres PASSWORD 'tandem';
	CREATE ROLE root SUPERUSER LOGIN;
	CREATE TABLE commits (client int, n int)" &&
pgbench -i -q -s 5 postgres &&
sqlite3 /var/tmp/commits.db 'CREATE TABLE commits (n)'`}

// openPostgres connects to the PostgreSQL of the guest at LANGuest, once it answers.
func openPostgres(l *lab.Lab) (conn *pgx.Conn) {
	l.T.Helper()
	cfg, err := pgx.ParseConfig(fmt.Sprintf("postgres://postgres:tandem@%s:%d/postgres?sslmode=disable", lab.LANGuest, lab.PostgresPort))
	l.Must(err)
	cfg.DialFunc = func(_ context.Context, _, addr string) (net.Conn, error) { return l.Dial(addr) }
	l.Until("PostgreSQL", lab.BootTime, func() bool {
		conn, err = pgx.ConnectConfig(l.T.Context(), cfg)
		return err == nil
	})
	l.T.Cleanup(func() { _ = conn.PgConn().Conn().Close() })
	return conn
}

func commit(ctx context.Context, conn *pgx.Conn, client, n int) error {
	_, err := conn.Exec(ctx, "INSERT INTO commits VALUES ($1, $2)", client, n)
	return err
}

// copyStatus asks the copy of a VM on a host. The status is empty if there is none.
func copyStatus(l *lab.Lab, host, vm string) control.Status {
	status, _ := control.NewClient(l.Path(host, "run", "vms", vm, "control.sock")).Status()
	return status
}

// Clients commit to PostgreSQL while the backup is 20 ms away, and the guest's flushes do not wait for it. Then the
// backup's drive stands still for a moment, and all machines lose power. The VM starts on the backup's server, and has
// every commit that was acknowledged.
func TestPowerCutUnderPostgres(t *testing.T) {
	tier.Trial(t)
	c := lab.NewTwoServers(t, lab.LANNetwork)
	line := newDelayLine(c)
	c.Create("db", lab.Prepared(t, databasesGuest), "--disk", "replicated", "--memory", "512M", "--timeout", "1s")
	total := 0
	for round := range tier.Rounds(1) {
		conns := []*pgx.Conn{openPostgres(c), openPostgres(c), openPostgres(c)}
		primary := c.Protected("db").Primary.Node
		backup := lab.OtherServer(primary)
		line.separate(backup, 20*time.Millisecond)
		showsDistance(c, primary, backup)
		before := copyStatus(c, primary, "db")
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
		c.Until("200 flushes", time.Minute, func() bool { after = copyStatus(c, primary, "db"); return after.Flushes >= before.Flushes+200 })
		flushes, waited := after.Flushes-before.Flushes, after.FlushWaits-before.FlushWaits
		if t.Logf("the guest waited for the backup at %d of %d flushes", waited, flushes); waited == flushes || after.Epoch != before.Epoch {
			c.Fatalf("no flush was deferred, or the pair did not last: %+v", after)
		}
		stallThenCut(c, backup)
		stop()
		clients.Wait()
		c.PowerOn(backup)
		c.PowerOn(lab.Witness)
		conn := openPostgres(c)
		for i, n := range acked {
			var have int
			c.Must(conn.QueryRow(t.Context(), "SELECT count(*) FROM commits WHERE client = $1 AND n < $2", round*len(conns)+i, n).Scan(&have))
			if total += n; have != n || n == 0 {
				c.Fatalf("client %d was told of %d commits, and the disk on %s has %d", i, n, backup, have)
			}
		}
		c.PowerOn(primary)
	}
	lab.Report(t, "After %d power cuts of all machines, the backup's disk had all %d acknowledged commits.", tier.Rounds(1), total)
}

// showsDistance checks that doctor on one host finds at least the shortest round trip of a delay line of 20 ms to another.
func showsDistance(l *lab.Lab, from, to string) {
	l.T.Helper()
	out, _ := exec.Command("ip", "netns", "exec", l.NS(from), lab.Binary(l.T), "doctor", "--offline", "--run", l.Path(from, "run"), "--state", l.Path(from, "state")).Output()
	found := regexp.MustCompile(`round trips.* ([0-9.]+) ms to ` + to + `.*`).FindSubmatch(out)
	if found == nil || lab.Must(strconv.ParseFloat(string(found[1]), 64)) < 16 {
		l.Fatalf("doctor does not show the distance:\n%s", out)
	}
	l.T.Logf("%s", found[0])
}

// stallThenCut blocks the writes of one server for half a second, and then cuts the power of all machines. An answer
// that did not wait for that server's flush leaves meanwhile.
func stallThenCut(l *lab.Lab, host string) {
	l.T.Helper()
	dir := l.Path(host, "state")
	l.Run("fsfreeze", "--freeze", dir)
	time.Sleep(500 * time.Millisecond)
	for _, m := range l.Members {
		for _, pid := range l.PIDs(m) {
			_ = unix.Kill(pid, unix.SIGSTOP) // it may have ended
		}
	}
	l.Must(exec.Command("fsfreeze", "--unfreeze", dir).Run())
	l.PowerOff(l.Members...)
}

// A guest that uses most of its memory is rebooted, reset, ballooned and saved, and gets another disk. With the
// default timeout none of that costs the VM a copy. TANDEM_MEMORY is how many MiB are in use.
func TestLargeGuestKeepsItsCopies(t *testing.T) {
	tier.Trial(t)
	used := 8192
	_, _ = fmt.Sscan(os.Getenv("TANDEM_MEMORY"), &used)
	memory := fmt.Sprint(used+512, "M")
	c := lab.New(t, lab.ThreeMachines...)
	c.NodeFlags = []string{"--memory", fmt.Sprint(used+2048, "M")}
	c.Network = "none"
	c.Found(lab.Network, startAll(c)...)
	c.Create("db", lab.Guest(t), "--disk", "replicated", "--memory", memory, "--timeout", "300ms")
	con := c.Login("a", "db")
	pair := c.Protected("db")
	store := fmt.Sprintf("nbd://%s/more", c.Address(lab.Witness))
	c.Run("truncate", "-s", "100G", c.Path("more.raw"))
	c.Start(lab.Witness, "store", "--listen", c.Address(lab.Witness)+":10809", "--export", "more="+c.Path("more.raw"))
	steps := 0
	do := func(command string) {
		steps++
		con.TypeLine(fmt.Sprintf("%s; echo step%d=$?", command, steps))
		con.Expect(fmt.Sprintf("step%d=0", steps))
	}
	fill := fmt.Sprintf("mount -t tmpfs -o size=%dM none /mnt && dd if=/dev/zero of=/mnt/x bs=1M count=%d", used+1, used)
	lasts := func(what string) {
		t.Helper()
		now, events := c.Protected("db"), c.Ask("a", "events", "db")
		if now.Epoch != pair.Epoch {
			c.Fatalf("%s has cost the VM a copy:\n%s", what, events)
		}
		t.Logf("the pair has lasted through %s", what)
	}
	do(fill)
	lasts("filling " + fmt.Sprint(used) + " MiB")
	c.Ask("a", "snapshot", "create", "db")
	lasts("a snapshot")
	c.Ask("a", "disk", "attach", "db", store)
	lasts("attaching a disk")
	con.TypeLine("reboot")
	con.Expect(lab.Ready)
	lasts("a reboot")
	c.Ask("a", "reset", "db", "--yes")
	con.Expect(lab.Ready)
	lasts("a reset")
	c.Ask("a", "memory", "db", "512M", "--yes")
	do(`until [ $(awk '/MemFree/ { print $2 }' /proc/meminfo) -lt 600000 ]; do sleep 1; done`)
	lasts("ballooning")
}

// startAll starts the daemon of each host, and returns the hosts.
func startAll(l *lab.Lab) []string {
	for _, m := range l.Members {
		l.StartDaemon(m)
	}
	return l.Members
}
