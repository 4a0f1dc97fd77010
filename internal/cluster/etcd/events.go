// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/client"
	"tandem/internal/base/async"
)

// KeptEvents is how many events of each VM are kept.
const KeptEvents = 200

func eventsKey(vm string) string { return root + "events/" + vm + "/" }

// dropEvents deletes the events under a name, which a new VM must not inherit from a deleted one.
func dropEvents(vm string) clientv3.Op {
	return clientv3.OpDelete(eventsKey(vm), clientv3.WithPrefix())
}

// AddEvent appends an event. The same one given again is not entered twice, so a
// doubtful answer is asked again.
func (c *Client) AddEvent(ctx context.Context, vm string, e client.Event) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	prefix := eventsKey(vm)
	key := fmt.Sprintf("%s%020d-%s-%s", prefix, e.Time.UnixNano(), e.Node, e.Kind)
	all := clientv3.OpGet(prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly(), clientv3.WithLimit(KeptEvents/4))
	resp, err := c.transact(ctx, []clientv3.Cmp{c.ours()}, []clientv3.Op{clientv3.OpPut(key, encode(e)), clientv3.OpGet(prefix, clientv3.WithPrefix(), clientv3.WithCountOnly()), all}, nil)
	if err != nil || !resp.Succeeded {
		return err
	}
	count, oldest := ranged(resp, 1).Count, ranged(resp, 2).Kvs
	for _, kv := range oldest[:min(int64(len(oldest)), max(0, count-KeptEvents))] {
		if _, err := c.c.Delete(ctx, string(kv.Key)); err != nil {
			return fmt.Errorf("etcd: drop old events: %w", err)
		}
	}
	return nil
}

// Events returns a VM's events, the oldest first.
func (c *Client) Events(ctx context.Context, vm string) ([]client.Event, error) {
	all, err := c.EventsOf(ctx, vm)
	return all[vm], err
}

// EventsOf is Events for several VMs. One request serves many of them.
func (c *Client) EventsOf(ctx context.Context, vms ...string) (map[string][]client.Event, error) {
	all := map[string][]client.Event{}
	for some := range slices.Chunk(vms, vmsPerRead) {
		var gets []clientv3.Op
		for _, vm := range some {
			gets = append(gets, clientv3.OpGet(eventsKey(vm), clientv3.WithPrefix()))
		}
		ranges, err := c.get(ctx, gets...)
		if err != nil {
			return nil, err
		}
		for i, vm := range some {
			for _, kv := range ranges[i] {
				var e client.Event
				if json.Unmarshal(kv.Value, &e) == nil {
					all[vm] = append(all[vm], e)
				}
			}
		}
	}
	return all, nil
}

// WatchEvents calls f with each event that is added from now on, until ctx ends. After
// an interruption it goes on where it was, as far as etcd remembers.
func (c *Client) WatchEvents(ctx context.Context, f func(vm string, e client.Event)) {
	var from int64 // 0: now
	for ctx.Err() == nil {
		watch, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
		for resp := range c.c.Watch(watch, root+"events/", clientv3.WithPrefix(), clientv3.WithFilterDelete(), clientv3.WithRev(from), clientv3.WithCreatedNotify()) {
			from = max(from, resp.CompactRevision)
			if resp.Err() == nil {
				from = max(from, resp.Header.Revision+1)
			}
			for _, ev := range resp.Events {
				var e client.Event
				vm, _, ok := strings.Cut(strings.TrimPrefix(string(ev.Kv.Key), root+"events/"), "/")
				if ok && json.Unmarshal(ev.Kv.Value, &e) == nil {
					f(vm, e)
				}
			}
		}
		cancel()
		async.Sleep(ctx, time.Second)
	}
}
