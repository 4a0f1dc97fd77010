// SPDX-License-Identifier: Apache-2.0

package servers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// A server is a program that guest/serve.sh starts.
type server struct {
	name string
	// ready succeeds once the server answers. It also puts the loads' data into the server's memory.
	ready func(ctx context.Context, t target) error
	loads []load
}

// A load is one row of the results.
type load struct {
	name string
	run  generator
}

// A generator runs a load for about the given time.
type generator func(ctx context.Context, t target, length time.Duration) (result, error)

// target is where a load generator runs and what it talks to.
type target struct {
	root chroot
	host string
	rate float64 // requests per second in the previous run of this load, or 0
	// connections is how many requests are outstanding at once in the loads that are not of SQL databases.
	connections int
}

// result is what a load generator reports.
type result struct {
	requests    int
	rate        float64 // requests per second
	median, p99 time.Duration
}

const (
	nginxURL  = "http://HOST/index.html"
	tomcatURL = "http://HOST:8080/orders?count=20"
	mqttPort  = "1883"
	dnsPort   = "5300"
	etcdPort  = "2379"
)

// A JVM compiles a method after a number of calls, not after a time. So its row is warmed up until it has served
// javaWarmRequests, but for no more than javaWarmUps times --warm-up.
const (
	java             = "java"
	javaWarmRequests = 400_000
	javaWarmUps      = 18
)

var servers = []server{
	// redis-benchmark uses this one key, unless it is told to replace the placeholder.
	{"redis", succeeds("redis-cli", "-e", "-h", "HOST", "SET", "key:__rand_int__", "xxx"), []load{
		{"redis-set", redisBenchmark("set")},
		{"redis-get", alone(redisBenchmark("get"))},
	}},
	{"nginx", answersHTTP(nginxURL), []load{
		{"nginx", wrk(nginxURL)},
	}},
	{"postgresql", succeeds("psql", "-h", "HOST", "-U", "postgres", "-c", "CREATE EXTENSION IF NOT EXISTS pg_prewarm;"+
		"SELECT pg_prewarm('pgbench_accounts'), pg_prewarm('pgbench_accounts_pkey')"), []load{
		{"pg-select", pgbench("--select-only", "--client=4")},
		{"pg-connect", pgbench("--select-only", "--client=1", "--connect")},
		{"pg-tpcb", pgbench("--client=4")}, // last, because it leaves dirty pages to be written
	}},
	{"mariadb", succeeds("mariadb", "--no-defaults", "--skip-ssl", "-h", "HOST", "-u", "sbtest", "-e",
		"SELECT SUM(LENGTH(c)) FROM sbtest.sbtest1"), []load{
		{"mariadb", sysbench("oltp_read_only", 4)},
	}},
	{"mosquitto", listens(mqttPort), []load{
		{"mqtt", mosquittoClient.run},
	}},
	{"bind", listens(dnsPort), []load{
		{"bind", dnsperf},
	}},
	{"etcd", answersHTTP("http://HOST:" + etcdPort + "/health"), []load{
		{"etcd-put", etcdPuts},
	}},
	{"tomcat", answersHTTP(tomcatURL), []load{
		{java, wrk(tomcatURL)},
	}},
}

// rowChoices returns the names that --only accepts.
func rowChoices() (names []string) {
	for _, s := range servers {
		names = append(names, s.name)
		for _, l := range s.loads {
			names = append(names, l.name)
		}
	}
	return slices.Compact(names)
}

// expand puts the target's address in place of HOST.
func (t target) expand(s string) string { return strings.ReplaceAll(s, "HOST", t.host) }

// run runs a client in the chroot.
func (t target) run(ctx context.Context, args ...string) (string, error) {
	var expanded []string
	for _, arg := range args {
		expanded = append(expanded, t.expand(arg))
	}
	return t.root.run(ctx, expanded...)
}

func succeeds(command ...string) func(context.Context, target) error {
	return func(ctx context.Context, t target) error {
		_, err := t.run(ctx, command...)
		return err
	}
}

func listens(port string) func(context.Context, target) error {
	return func(ctx context.Context, t target) error {
		c, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(t.host, port))
		if err != nil {
			return err
		}
		return c.Close()
	}
}

func answersHTTP(url string) func(context.Context, target) error {
	return func(ctx context.Context, t target) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, t.expand(url), nil)
		if err != nil {
			return err
		}
		response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request) // and so without a proxy
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("GET %s: %s", request.URL, response.Status)
		}
		_, err = io.Copy(io.Discard, response.Body)
		return err
	}
}

// alone runs a load with one connection.
func alone(run generator) generator {
	return func(ctx context.Context, t target, length time.Duration) (result, error) {
		t.connections = 1
		return run(ctx, t, length)
	}
}

// redisBenchmark takes a number of requests instead of a time, so the number follows from the previous rate.
func redisBenchmark(test string) generator {
	const pilotRequests, fewestRequests = 2000, 100
	run := func(ctx context.Context, t target, requests int) (result, error) {
		out, err := t.run(ctx, "redis-benchmark", "--csv", "-h", "HOST", "-t", test, "-c", strconv.Itoa(t.connections), "-n", strconv.Itoa(requests))
		if err != nil {
			return result{}, err
		}
		return parseRedisBenchmark(out, requests)
	}
	return func(ctx context.Context, t target, length time.Duration) (result, error) {
		if t.rate == 0 {
			pilot, err := run(ctx, t, pilotRequests)
			if err != nil {
				return result{}, err
			}
			t.rate = pilot.rate
		}
		return run(ctx, t, max(fewestRequests, int(t.rate*length.Seconds())))
	}
}

func wrk(url string) generator {
	return func(ctx context.Context, t target, length time.Duration) (result, error) {
		out, err := t.run(ctx, "wrk", "--latency", "--timeout", "20s", "-t", "1", "-c", strconv.Itoa(t.connections), "-d", wholeSeconds(length), url)
		if err != nil {
			return result{}, err
		}
		return parseWrk(out)
	}
}

func pgbench(flags ...string) generator {
	return func(ctx context.Context, t target, length time.Duration) (result, error) {
		logPrefix := "/tmp/pgbench-" + t.host + "-log"
		out, err := t.run(ctx, append([]string{"pgbench", "-h", "HOST", "-U", "postgres", "--no-vacuum", "--time", wholeSeconds(length),
			"--dbname", "postgres", "--log", "--log-prefix", logPrefix}, flags...)...)
		log, logErr := takeFiles(t.root.path(logPrefix) + ".*")
		if err := errors.Join(err, logErr); err != nil {
			return result{}, err
		}
		return parsePgbench(out, log)
	}
}

// takeFiles reads and removes the files that match a pattern.
func takeFiles(pattern string) (string, error) {
	names, err := filepath.Glob(pattern)
	var all []byte
	for _, name := range names {
		b, readErr := os.ReadFile(name)
		all, err = append(all, b...), errors.Join(err, readErr, os.Remove(name))
	}
	return string(all), err
}

func sysbench(test string, threads int) generator {
	return func(ctx context.Context, t target, length time.Duration) (result, error) {
		out, err := t.run(ctx, "sysbench", test, "--mysql-host=HOST", "--table-size=100000", "--histogram",
			"--threads="+strconv.Itoa(threads), "--time="+wholeSeconds(length), "run")
		if err != nil {
			return result{}, err
		}
		return parseSysbench(out)
	}
}

// dnsperf keeps many queries outstanding on one socket.
func dnsperf(ctx context.Context, t target, length time.Duration) (result, error) {
	queries := "/tmp/queries-" + t.host
	if err := os.WriteFile(t.root.path(queries), []byte("www.example A\n"), 0o644); err != nil {
		return result{}, err
	}
	out, err := t.run(ctx, "dnsperf", "-s", "HOST", "-p", dnsPort, "-d", queries, "-q", strconv.Itoa(t.connections),
		"-l", wholeSeconds(length), "-O", "latency-histogram")
	if err != nil {
		return result{}, err
	}
	return parseDnsperf(out)
}

// etcdPuts has many clients share one connection, as the goroutines of a program that uses etcd do.
func etcdPuts(ctx context.Context, t target, length time.Duration) (result, error) {
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{net.JoinHostPort(t.host, etcdPort)}, Context: ctx})
	if err != nil {
		return result{}, err
	}
	defer c.Close()
	put := func() error {
		_, err := c.Put(ctx, "key", "value")
		return err
	}
	return timeRequests(ctx, length, slices.Repeat([]func() error{put}, t.connections))
}

func wholeSeconds(d time.Duration) string { return strconv.Itoa(int(d.Seconds())) }
