// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"

	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/internal/cluster/registry"
)

const (
	storageKey  = root + "storage/"
	progressKey = root + "progress/"
)

// SaveStorage stores a host's report on its replicated disks. If only their write counters have advanced, it writes only those,
// under progressKey.
func (c *Client) SaveStorage(ctx context.Context, s *registry.Snapshot, host string, st *registry.Storage) error {
	key := storageKey + host
	var stored registry.Storage
	if st != nil && json.Unmarshal(s.Stored[key], &stored) == nil {
		if p := st.ProgressSince(stored); len(p) > 0 && reflect.DeepEqual(stored.With(p), *st) {
			err := c.swapIf(ctx, s, []clientv3.Cmp{unchanged(key, s.Mods[key])}, progressKey+host, p)
			if err == nil {
				s.Storage[host] = *st
			}
			return err
		}
	}
	return c.Save(ctx, s, host, st)
}

// addProgress completes the hosts' reports. Progress counts only if it was written after the report.
func addProgress(s *registry.Snapshot) error {
	for host, st := range s.Storage {
		if key := progressKey + host; s.Mods[key] > s.Mods[storageKey+host] {
			var p registry.Progress
			if err := json.Unmarshal(s.Stored[key], &p); err != nil {
				return fmt.Errorf("etcd: record %s is damaged: %w", key, err)
			}
			s.Storage[host] = st.With(p)
		}
	}
	return nil
}

// SaveDiscard asks for a replicated disk to be deleted; nil ends the request.
func (c *Client) SaveDiscard(ctx context.Context, s *registry.Snapshot, disk string, d *registry.Discard) error {
	return c.Save(ctx, s, disk, d)
}

// dropDiscards withdraws the requests to delete disks that a VM keeps again, in the transaction that returns them to the VM.
// Such a request would otherwise take effect when the disk next leaves the VM.
func dropDiscards(s *registry.Snapshot, v registry.VM) (ops []clientv3.Op) {
	for disk := range s.Discards {
		if v.Keeps(disk) {
			ops = append(ops, clientv3.OpDelete(root+"discards/"+disk))
		}
	}
	return ops
}
