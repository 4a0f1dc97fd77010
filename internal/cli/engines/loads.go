// SPDX-License-Identifier: Apache-2.0

package engines

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"tandem/internal/base/child"
)

// Load is a kind of request. Each client has one connection, and waits for an answer before its next request.
type Load struct {
	Name    string
	clients func(servers int) int
	request func(ctx context.Context, db *redis.Client, servers int) error
	durable bool // the servers flush each write to the disk before they answer
}

// Loads are all that are measured, in order.
var Loads = []Load{
	{Name: "one client", clients: func(int) int { return 1 }, request: set},
	{Name: "many clients", clients: func(int) int { return manyClients }, request: set},
	{Name: "computing", clients: func(servers int) int { return servers }, request: compute},
	{Name: "large working set", clients: func(servers int) int { return servers }, request: scatter},
	{Name: "durable writes", clients: func(int) int { return manyClients }, request: set, durable: true},
}

const (
	manyClients = 64
	rounds      = 3
)

func set(ctx context.Context, db *redis.Client, _ int) error {
	return db.Set(ctx, "key"+strconv.Itoa(rand.N(100_000)), "a value of thirty-two characters", 0).Err()
}

// compute keeps a server busy for some milliseconds.
func compute(ctx context.Context, db *redis.Client, _ int) error {
	const script = "local t = {} for i = 1, 50000 do t[i % 1000 + 1] = tostring(i * i) end return #t"
	return db.Eval(ctx, script, nil).Err()
}

// workingSet is the memory that scatter writes, in all servers together.
const workingSet = 96 << 20

// scatter changes a byte in each of a thousand random pages of a large value. That is the worst case for checkpoints:
// each page costs a fault and a comparison, for very little work.
func scatter(ctx context.Context, db *redis.Client, servers int) error {
	const script = `local size, at = tonumber(ARGV[1]), tonumber(ARGV[2])
for i = 1, 1000 do
	at = at * 48271 % 2147483647
	redis.call('SETRANGE', KEYS[1], at % size, string.char(at % 251))
end
return 0`
	size := workingSet / servers
	_, err := db.Pipelined(ctx, func(p redis.Pipeliner) error {
		p.SetRange(ctx, "large", int64(size), "x") // the first request makes the value at its full size
		p.Eval(ctx, script, []string{"large"}, size, 1+rand.N(1<<30))
		return nil
	})
	return err
}

// measure returns the median rate of each load on some servers.
func measure(ctx context.Context, addrs []string, d time.Duration) (map[string]float64, error) {
	var servers []*redis.Client
	for _, addr := range addrs {
		db := redis.NewClient(&redis.Options{Addr: addr, Password: password, PoolSize: manyClients, MaxRetries: -1, Protocol: 2, DisableIdentity: true, ReadTimeout: time.Minute})
		defer db.Close()
		if err := child.Until(ctx, time.Minute, "Redis answers", func() bool { return answers(ctx, db, addr) }); err != nil {
			return nil, err
		}
		servers = append(servers, db)
	}
	rates := map[string]float64{}
	for _, l := range Loads {
		for _, db := range servers {
			if err := setDurable(ctx, db, l.durable); err != nil {
				return nil, fmt.Errorf("prepare the load %q: %w", l.Name, err)
			}
		}
		var each [1 + rounds]float64 // the first warms up
		for i := range each {
			var err error
			if each[i], err = l.run(ctx, servers, d); err != nil {
				return nil, fmt.Errorf("the load %q: %w", l.Name, err)
			}
		}
		slices.Sort(each[1:])
		rates[l.Name] = each[1+rounds/2]
	}
	return rates, nil
}

// answers dials by itself first, because the client library logs each connection that is refused.
func answers(ctx context.Context, db *redis.Client, addr string) bool {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	return err == nil && conn.Close() == nil && db.Ping(ctx).Err() == nil
}

// setDurable empties a server, and turns its append-only file on or off.
func setDurable(ctx context.Context, db *redis.Client, durable bool) error {
	value := "no"
	if durable {
		value = "yes"
	}
	if err := errors.Join(db.FlushAll(ctx).Err(), db.ConfigSet(ctx, "appendonly", value).Err()); err != nil {
		return err
	}
	return child.Until(ctx, time.Minute, "Redis has written its file", func() bool {
		info := db.Info(ctx, "persistence").Val()
		return strings.Contains(info, "aof_rewrite_in_progress:0") && strings.Contains(info, "aof_rewrite_scheduled:0")
	})
}

// run returns the requests per second of one round. Each client sends at least one, however late it starts.
func (l Load) run(ctx context.Context, servers []*redis.Client, d time.Duration) (float64, error) {
	var done atomic.Int64
	var clients sync.WaitGroup
	failed, began := make([]error, l.clients(len(servers))), time.Now()
	for i := range failed {
		clients.Go(func() {
			for more := true; more; more = failed[i] == nil && time.Since(began) < d {
				failed[i] = l.request(ctx, servers[i%len(servers)], len(servers))
				done.Add(1)
			}
		})
	}
	clients.Wait()
	return float64(done.Load()) / time.Since(began).Seconds(), cmp.Or(failed...)
}
