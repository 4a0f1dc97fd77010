// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"encoding/json"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/internal/cluster/registry"
)

const outagesKey = root + "outages"

// eventsPerTransaction stays below etcd's default limit of 128 operations.
const eventsPerTransaction = 100

// ComponentLog reads the log of the components' outages. A damaged record is read as an empty one, so that
// the next write replaces it: the events that it produced are stored separately.
func (c *Client) ComponentLog(ctx context.Context) (registry.ComponentLog, error) {
	log, revision, err := readRecord[registry.ComponentLog](ctx, c, outagesKey)
	log.Revision = revision
	return log, err
}

// readRecord returns a record from the view, and the revision that wrote it. A missing or damaged record is returned as the zero value.
func readRecord[T any](ctx context.Context, c *Client, key string) (record T, revision int64, err error) {
	if err := c.confirmIfStale(ctx); err != nil {
		return record, 0, err
	}
	c.view.mu.Lock()
	kv := c.view.kvs[key]
	c.view.mu.Unlock()
	if kv != nil && json.Unmarshal(kv.Value, &record) != nil {
		record = *new(T)
	}
	return record, kv.GetModRevision(), nil
}

// SaveComponentLog replaces the log of outages and, in the same transaction, moves its first unsent
// events to the cluster's events. It returns ErrChanged if another host has written the log since it
// was read.
func (c *Client) SaveComponentLog(ctx context.Context, log registry.ComponentLog) error {
	count := min(len(log.Unsent), eventsPerTransaction)
	events := log.Unsent[:count]
	log.Unsent = log.Unsent[count:]
	put, err := c.putKeeping(ctx, outagesKey, log)
	if err != nil {
		return err
	}
	ops := []clientv3.Op{put}
	keys := map[string]bool{}
	for _, e := range events {
		key := fmt.Sprintf("%s%020d-%s-%s", eventsKey(""), e.Time.UnixNano(), e.Kind, e.Subject)
		if !keys[key] { // etcd refuses a transaction that writes a key twice
			ops = append(ops, clientv3.OpPut(key, encode(e)))
		}
		keys[key] = true
	}
	if err := c.writeIf(ctx, unchanged(outagesKey, log.Revision), ops...); err != nil {
		return err
	}
	return c.trim(ctx, eventsKey(""), KeptEvents)
}
