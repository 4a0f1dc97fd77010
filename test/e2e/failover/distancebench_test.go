// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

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
	"tandem/test/lab"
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
	img := lab.Measured(t, databasesGuest)
	programs := slices.DeleteFunc([]string{os.Getenv("TANDEM_OTHER"), lab.Binary(t)}, func(path string) bool { return path == "" })
	var names []string
	var all []figures
	for _, program := range programs {
		t.Setenv("TANDEM", program)
		version, _, _ := lab.Tandem(t, "version")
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
	*lab.Lab
	line     *delayLine
	found    figures
	redis    *lab.Redis
	sqlite   *lab.Redis // it speaks in lines too
	postgres []*pgx.Conn
}

func measureDistances(t *testing.T, img string, found figures) {
	c := lab.NewTwoServers(t, lab.LANNetwork)
	b := &distanceBench{Lab: c, line: newDelayLine(c), found: found}
	c.Create("db", img, "--disk", "replicated", "--memory", "512M")
	con := c.Login("a", "db")
	b.connect(con)
	c.Protected("db")
	b.pgbench("db", con, "replicated disk")
	for _, trip := range distances {
		primary := c.Protected("db").Primary.Node
		b.line.separate(lab.OtherServer(primary), trip)
		before := copyStatus(c, primary, "db")
		b.commits(distanceColumn(trip))
		after := copyStatus(c, primary, "db")
		if after.State != control.Protected || after.Epoch != before.Epoch {
			c.Fatalf("the pair has not lasted at %v:\n%s", trip, c.Ask("a", "events", "db"))
		}
		t.Logf("at %v the primary finds a round trip of %.2f ms", trip, 1000*after.RoundTrip)
		b.failOver(primary, distanceColumn(trip))
	}
	b.line.separate("", 0)
	c.Ask("a", "ft", "disable", "db")
	c.Until("the VM runs alone", time.Minute, func() bool { return c.VM("a", "db").Backup == nil })
	b.commits("unprotected")
	c.Ask("a", "stop", "db", "--yes")

	c.Network = "none"
	c.Start(lab.Witness, "store", "--listen", c.Address(lab.Witness)+":10809", "--dir", c.Path(lab.Witness, "state"))
	c.Create("shared", img, "--disk", "nbd://"+c.Address(lab.Witness)+"/pg,size=2G", "--memory", "512M")
	con = c.Login("a", "shared")
	c.Protected("shared")
	b.pgbench("shared", con, "store")
}

func (b *distanceBench) connect(con *lab.Console) {
	con.Ask("(socat TCP-LISTEN:7000,nodelay EXEC:'sqlite3 /var/tmp/commits.db' &); echo serves=$?", "serves=0")
	b.redis = b.Durable()
	for range 8 {
		b.postgres = append(b.postgres, openPostgres(b.Lab))
	}
	b.Until("SQLite", time.Minute, func() bool {
		conn, err := b.Dial(lab.LANGuest + ":7000")
		b.sqlite = &lab.Redis{C: conn, In: bufio.NewReader(conn)}
		return err == nil
	})
}

// commits measures each database with one client, and PostgreSQL with eight.
func (b *distanceBench) commits(column string) {
	asks := func(db *lab.Redis, request, answer string) func() error {
		return func() error {
			got, err := db.Ask(request)
			if err == nil && got != answer {
				err = fmt.Errorf("%s: the answer is %q", request, got)
			}
			return err
		}
	}
	b.latency(rowRead, column, asks(b.redis, "EXISTS nothing", ":0"))
	b.latency(rowRedis, column, asks(b.redis, "SET n 1", "+OK"))
	b.latency(rowPostgres, column, func() error { return commit(b.T.Context(), b.postgres[0], 0, 0) })
	b.latency(rowSQLite, column, asks(b.sqlite, "INSERT INTO commits VALUES (0); SELECT 'done';", "done"))

	const span = 3 * time.Second
	var done atomic.Int64
	var clients sync.WaitGroup
	began := time.Now()
	for i, conn := range b.postgres {
		clients.Go(func() {
			for time.Since(began) < span {
				if err := commit(b.T.Context(), conn, i, 0); err != nil {
					b.T.Error(err)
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
		b.Must(request())
		times = append(times, time.Since(asked))
	}
	b.found[[2]string{row, column}] = fmt.Sprintf("%.1f ms", 1000*lab.Median(times).Seconds())
}

// failOver cuts the power of the primary's server under a client, and lets that server return as the backup's.
func (b *distanceBench) failOver(primary, column string) {
	w := lab.StartCalm(b.flushed())
	b.Until("some writes", time.Minute, func() bool { return w.Answers() > 10 })
	w.Gap()
	b.CutPower(primary)
	before := w.Answers()
	b.Until("answers of the backup", time.Minute, func() bool { return w.Answers() > before+5 || w.Failed() != nil })
	b.found[[2]string{rowFailover, column}] = fmt.Sprint(w.Gap().Milliseconds(), " ms")
	_, err := w.End()
	b.Must(err)
	b.ClearAway(primary)
	b.PowerOn(primary)
	await := func(states ...string) time.Time {
		b.UntilEvery("the new primary is "+states[0], 2*time.Minute, 10*time.Millisecond, func() bool {
			return slices.Contains(states, copyStatus(b.Lab, lab.OtherServer(primary), "db").State)
		})
		return time.Now()
	}
	connected := await("Syncing", control.Protected)
	b.found[[2]string{rowBackup, column}] = fmt.Sprintf("%.1f s", await(control.Protected).Sub(connected).Seconds())
}

// flushed returns the connection to Redis, which is empty then.
func (b *distanceBench) flushed() *lab.Redis {
	_, err := b.redis.Ask("FLUSHALL")
	b.Must(err)
	return b.redis
}

// pgbench notes the median of three runs in a protected guest, after one that warms it up.
func (b *distanceBench) pgbench(vm string, con *lab.Console, column string) {
	run := func(clients int) float64 {
		con.TypeLine(fmt.Sprintf("%s; echo rate=$?:$(pgbench -n -T 3 -c %d postgres | tail -n 1)", lab.UntilPostgres, clients))
		line := con.Expect("rate=0:")
		var rate float64
		_, err := fmt.Sscanf(line[strings.Index(line, "rate=0:"):], "rate=0:tps = %f", &rate)
		if err != nil || !b.VM("a", vm).Protected {
			b.Fatalf("%s was not protected, or pgbench has no rate, as on an overloaded machine: %s", vm, line)
		}
		return rate
	}
	run(4)
	for _, clients := range []int{1, 4} {
		b.found[[2]string{pgbenchRow(clients), column}] = fmt.Sprintf("%.0f", lab.Median([]float64{run(clients), run(clients), run(clients)}))
	}
}
