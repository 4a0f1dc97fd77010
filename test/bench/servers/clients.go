// SPDX-License-Identifier: Apache-2.0

package servers

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

const defaultConnections = 20

// A client is a load generator that is built into the benchmark.
type client struct {
	port string
	// open prepares the connection with a number, and returns a function that makes one request on it.
	open func(conn net.Conn, number int) (request func() error, err error)
}

// run implements generator.
func (c client) run(ctx context.Context, t target, length time.Duration) (result, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // closes the connections
	requests, err := c.connect(ctx, t)
	if err != nil {
		return result{}, err
	}
	return timeRequests(ctx, length, requests)
}

// connect opens connections that end with ctx, and returns a function for a request on each.
func (c client) connect(ctx context.Context, t target) ([]func() error, error) {
	requests := make([]func() error, t.connections)
	for i := range requests {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(t.host, c.port))
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		if requests[i], err = c.open(conn, i); err != nil {
			return nil, err
		}
	}
	return requests, nil
}

// timeRequests repeats each of the requests in a goroutine of its own.
func timeRequests(ctx context.Context, length time.Duration, requests []func() error) (result, error) {
	latencies, errs := make([][]time.Duration, len(requests)), make([]error, len(requests))
	var wg sync.WaitGroup
	start := time.Now()
	for i, request := range requests {
		wg.Go(func() {
			latencies[i], errs[i] = repeat(request, start.Add(length))
		})
	}
	wg.Wait()
	elapsed := time.Since(start)
	if err := cmp.Or(context.Cause(ctx), cmp.Or(errs...)); err != nil {
		return result{}, err
	}
	all := slices.Concat(latencies...)
	r := result{requests: len(all), rate: float64(len(all)) / elapsed.Seconds()}
	r.median, r.p99 = percentiles(all)
	return r, nil
}

// repeat makes at least one request, and returns the latency of each.
func repeat(request func() error, end time.Time) (latencies []time.Duration, err error) {
	for more := true; more; more = time.Now().Before(end) {
		start := time.Now()
		if err := request(); err != nil {
			return nil, err
		}
		latencies = append(latencies, time.Since(start))
	}
	return latencies, nil
}

// asks returns a client that sends the same request each time.
func asks(port, request string, readAnswer func(*bufio.Reader) error) *client {
	message := []byte(request)
	return &client{port, func(conn net.Conn, _ int) (func() error, error) {
		in := bufio.NewReader(conn)
		return func() error {
			if _, err := conn.Write(message); err != nil {
				return err
			}
			return readAnswer(in)
		}, nil
	}}
}

// These send what redis-benchmark and wrk send.
var (
	redisSetClient = asks("6379", "*3\r\n$3\r\nSET\r\n$16\r\nkey:__rand_int__\r\n$3\r\nxxx\r\n", readRedisOK)
	nginxClient    = asks("80", "GET /index.html HTTP/1.1\r\nHost: guest\r\n\r\n", readPage)
)

func readRedisOK(in *bufio.Reader) error {
	line, err := in.ReadSlice('\n')
	if err == nil && string(line) != "+OK\r\n" {
		return fmt.Errorf("the server answered %q", line)
	}
	return err
}

func readPage(in *bufio.Reader) error {
	response, err := http.ReadResponse(in, nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the server answered %s", response.Status)
	}
	_, err = io.Copy(io.Discard, response.Body)
	return err
}

// These send what pgbench sends for the tables of scale 1, with --select-only and without.
var (
	postgresClient = sendsSQL("SELECT abalance FROM pgbench_accounts WHERE aid = :aid")
	tpcbClient     = sendsSQL("BEGIN", "UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid = :aid", "SELECT abalance FROM pgbench_accounts WHERE aid = :aid",
		"UPDATE pgbench_tellers SET tbalance = tbalance + 1 WHERE tid = :tid", "UPDATE pgbench_branches SET bbalance = bbalance + 1 WHERE bid = 1",
		"INSERT INTO pgbench_history (tid, bid, aid, delta, mtime) VALUES (:tid, 1, :aid, 1, CURRENT_TIMESTAMP)", "END")
)

// sendsSQL returns a client whose request is some statements for PostgreSQL, one after the other.
func sendsSQL(statements ...string) *client {
	const accounts, tellers = 100_000, 10
	return &client{"5432", func(conn net.Conn, number int) (func() error, error) {
		cfg, err := pgconn.ParseConfig("host=127.0.0.1 user=postgres sslmode=disable")
		if err != nil {
			return nil, err
		}
		cfg.DialFunc = func(context.Context, string, string) (net.Conn, error) { return conn, nil }
		c, err := pgconn.ConnectConfig(context.Background(), cfg) // it ends with conn
		account := number
		return func() error {
			account = (account + 7919) % accounts
			for _, s := range statements {
				s = strings.ReplaceAll(strings.ReplaceAll(s, ":aid", strconv.Itoa(account+1)), ":tid", strconv.Itoa(account%tellers+1))
				if _, err := c.Exec(context.Background(), s).ReadAll(); err != nil {
					return err
				}
			}
			return nil
		}, err
	}}
}

// plainClients are those that Connect has.
var plainClients = map[string]*client{"redis-set": redisSetClient, "nginx": nginxClient, "pg-select": postgresClient, "pg-tpcb": tpcbClient}

// Burst sends requests on all of a client's connections for a time, and returns how many were answered.
type Burst func(length time.Duration) (int, error)

// Connect opens the connections of a row's built-in client to any host, on the calling thread. They end with ctx.
// Without a number of connections, it has this set's default.
func Connect(ctx context.Context, row, host string, connections int) (Burst, error) {
	c := plainClients[row]
	if c == nil {
		return nil, fmt.Errorf("the row %s has no built-in client", row)
	}
	t := target{host: host, connections: cmp.Or(connections, defaultConnections)}
	requests, err := c.connect(ctx, t)
	return func(length time.Duration) (int, error) {
		r, err := timeRequests(ctx, length, requests)
		return r.requests, err
	}, err
}
