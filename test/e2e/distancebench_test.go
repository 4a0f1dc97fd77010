// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"bufio"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"tandem/internal/host/control"
)

// The rows of the table of distances.
const (
	rowRead     = "a read from Redis"
	rowRedis    = "a commit of Redis"
	rowPostgres = "a commit of PostgreSQL"
	rowSQLite   = "a commit of SQLite"
	rowRate     = "commits a second of PostgreSQL, 8 clients"
	rowFailover = "the client's wait when the primary loses power"
	rowBackup   = "a new backup, from connected to protected"
)

var distanceRows = []string{rowRead, rowRedis, rowPostgres, rowSQLite, rowRate, rowFailover, rowBackup}

var distances = []time.Duration{0, 2 * time.Millisecond, 20 * time.Millisecond}

// figures are the measurements of one program, as text, by row and column.
type figures map[[2]string]string

// TestMeasureDistance prints what a distance between the servers costs, for make trial T=bench-distance. The clients and
// the witness stand beside the primary. TANDEM_OTHER names a second program, which is measured first.
func TestMeasureDistance(t *testing.T) {
	img := measured(t, databasesGuest)
	programs := slices.DeleteFunc([]string{os.Getenv("TANDEM_OTHER"), binary(t)}, func(path string) bool { return path == "" })
	var names []string
	var all []figures
	for _, program := range programs {
		t.Setenv("TANDEM", program)
		version, _, _ := tandem(t, "version")
		name, found := strings.TrimSuffix(strings.Fields(version)[1], ","), figures{}
		names, all = append(names, name), append(all, found)
		t.Run(name, func(t *testing.T) { measureDistances(t, img, found) })
	}
	columns := []string{"unprotected"}
	for _, trip := range distances {
		columns = append(columns, distanceColumn(trip))
	}
	fmt.Print("\n", markdownTable(distanceRows, columns, names, all), "\n")
	fmt.Print(markdownTable([]string{pgbenchRow(1), pgbenchRow(4)}, []string{"replicated disk", "store"}, names, all), "\n")
}

func distanceColumn(trip time.Duration) string { return fmt.Sprint(trip.Milliseconds(), " ms") }

func pgbenchRow(clients int) string {
	return fmt.Sprintf("`pgbench -c %d` in the guest, transactions a second", clients)
}

func markdownTable(rows, columns, names []string, all []figures) string {
	lines := []string{"| | version | " + strings.Join(columns, " | ") + " |", "|---|---|" + strings.Repeat("---:|", len(columns))}
	for _, row := range rows {
		title := row
		for i, found := range all {
			cells := []string{title, names[i]}
			for _, column := range columns {
				cells = append(cells, found[[2]string{row, column}])
			}
			lines, title = append(lines, "| "+strings.Join(cells, " | ")+" |"), ""
		}
	}
	return strings.Join(lines, "\n") + "\n"
}

// distanceBench is a cluster with one guest, and the clients of its databases.
type distanceBench struct {
	*lab
	line     *delayLine
	found    figures
	redis    *redis
	sqlite   *redis // it speaks in lines too
	postgres []*pgx.Conn
}

func measureDistances(t *testing.T, img string, found figures) {
	c := newTwoServers(t, lanNetwork)
	b := &distanceBench{lab: c, line: newDelayLine(c), found: found}
	c.create("db", img, "--disk", "replicated", "--memory", "512M")
	con := c.login("a", "db")
	b.connect(con)
	c.protected("db")
	b.pgbench("db", con, "replicated disk")
	for _, trip := range distances {
		primary := c.protected("db").Primary.Node
		b.line.separate(otherServer(primary), trip)
		before := c.copyStatus(primary, "db")
		b.commits(distanceColumn(trip))
		after := c.copyStatus(primary, "db")
		if after.State != control.Protected || after.Epoch != before.Epoch {
			c.fatalf("the pair has not lasted at %v:\n%s", trip, c.ask("a", "events", "db"))
		}
		t.Logf("at %v the primary finds a round trip of %.2f ms", trip, 1000*after.RoundTrip)
		b.failOver(primary, distanceColumn(trip))
	}
	b.line.separate("", 0)
	c.ask("a", "ft", "disable", "db")
	c.until("the VM runs alone", time.Minute, func() bool { return c.vm("a", "db").Backup == nil })
	b.commits("unprotected")
	c.ask("a", "stop", "db")

	c.network = "none"
	c.start(labWitness, "store", "--listen", c.address(labWitness)+":10809", "--folder", c.path(labWitness, "state"))
	c.create("shared", img, "--disk", "nbd://"+c.address(labWitness)+"/pg,size=2G", "--memory", "512M")
	con = c.login("a", "shared")
	c.protected("shared")
	b.pgbench("shared", con, "store")
}

func (b *distanceBench) connect(con *console) {
	con.ask("(socat TCP-LISTEN:7000,nodelay EXEC:'sqlite3 /var/tmp/commits.db' &); echo serves=$?", "serves=0")
	b.redis = b.durable()
	for range 8 {
		b.postgres = append(b.postgres, b.lab.postgres())
	}
	b.until("SQLite", time.Minute, func() bool {
		conn, err := b.dial(lanGuest + ":7000")
		b.sqlite = &redis{conn, bufio.NewReader(conn)}
		return err == nil
	})
}

// commits measures each database with one client, and PostgreSQL with eight.
func (b *distanceBench) commits(column string) {
	asks := func(db *redis, request, answer string) func() error {
		return func() error {
			got, err := db.ask(request)
			if err == nil && got != answer {
				err = fmt.Errorf("%s: the answer is %q", request, got)
			}
			return err
		}
	}
	b.latency(rowRead, column, asks(b.redis, "EXISTS nothing", ":0"))
	b.latency(rowRedis, column, asks(b.redis, "SET n 1", "+OK"))
	b.latency(rowPostgres, column, func() error { return commit(b.t.Context(), b.postgres[0], 0, 0) })
	b.latency(rowSQLite, column, asks(b.sqlite, "INSERT INTO commits VALUES (0); SELECT 'done';", "done"))

	const span = 3 * time.Second
	var done atomic.Int64
	var clients sync.WaitGroup
	began := time.Now()
	for i, conn := range b.postgres {
		clients.Go(func() {
			for time.Since(began) < span {
				if err := commit(b.t.Context(), conn, i, 0); err != nil {
					b.t.Error(err)
					return
				}
				done.Add(1)
			}
		})
	}
	clients.Wait()
	b.found[[2]string{rowRate, column}] = fmt.Sprintf("%.0f", float64(done.Load())/time.Since(began).Seconds())
}

// latency notes the median time of a request, which is repeated for two seconds.
func (b *distanceBench) latency(row, column string, request func() error) {
	var times []time.Duration
	for began := time.Now(); time.Since(began) < 2*time.Second || len(times) < 5; {
		asked := time.Now()
		b.must(request())
		times = append(times, time.Since(asked))
	}
	b.found[[2]string{row, column}] = fmt.Sprintf("%.1f ms", 1000*median(times).Seconds())
}

// failOver cuts the power of the primary's server under a client, and lets that server return as the backup's.
func (b *distanceBench) failOver(primary, column string) {
	w := startCalm(b.flushed())
	b.until("some writes", time.Minute, func() bool { return w.answers() > 10 })
	w.gap()
	b.cutPower(primary)
	before := w.answers()
	b.until("answers of the backup", time.Minute, func() bool { return w.answers() > before+5 || w.failed() != nil })
	b.found[[2]string{rowFailover, column}] = fmt.Sprint(w.gap().Milliseconds(), " ms")
	_, err := w.end()
	b.must(err)
	b.clearAway(primary)
	b.powerOn(primary)
	await := func(states ...string) time.Time {
		for end := time.Now().Add(2 * time.Minute); !slices.Contains(states, b.copyStatus(otherServer(primary), "db").State); time.Sleep(10 * time.Millisecond) {
			if time.Now().After(end) {
				b.fatalf("the new primary does not reach the state %s", states[0])
			}
		}
		return time.Now()
	}
	connected := await("Syncing", control.Protected)
	b.found[[2]string{rowBackup, column}] = fmt.Sprintf("%.1f s", await(control.Protected).Sub(connected).Seconds())
}

// flushed returns the connection to Redis, which is empty then.
func (b *distanceBench) flushed() *redis {
	_, err := b.redis.ask("FLUSHALL")
	b.must(err)
	return b.redis
}

// pgbench notes the median of three runs in a protected guest, after one that warms it up.
func (b *distanceBench) pgbench(vm string, con *console, column string) {
	run := func(clients int) float64 {
		con.typeLine(fmt.Sprintf("%s; echo rate=$?:$(pgbench -n -T 3 -c %d postgres | tail -n 1)", untilPostgres, clients))
		line := con.expect("rate=0:")
		var rate float64
		_, err := fmt.Sscanf(line[strings.Index(line, "rate=0:"):], "rate=0:tps = %f", &rate)
		if err != nil || !b.vm("a", vm).Protected {
			b.fatalf("%s was not protected, or pgbench has no rate, as on an overloaded machine: %s", vm, line)
		}
		return rate
	}
	run(4)
	for _, clients := range []int{1, 4} {
		b.found[[2]string{pgbenchRow(clients), column}] = fmt.Sprintf("%.0f", median([]float64{run(clients), run(clients), run(clients)}))
	}
}
