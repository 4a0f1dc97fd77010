// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"encoding/json"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/internal/cluster/registry"
)

// Marks are not part of Load: many collect while a host is down, and placement needs none.
const marksKey = root + "snapshot-marks/"

func markKey(m registry.SnapshotMark) string { return marksKey + m.VM + "/" + m.Snapshot }

// SnapshotMarks returns the marks of a VM's snapshots, or those of all VMs if vm is empty.
func (c *Client) SnapshotMarks(ctx context.Context, vm string) ([]registry.SnapshotMark, error) {
	prefix := marksKey
	if vm != "" {
		prefix += vm + "/"
	}
	ranges, err := c.get(ctx, clientv3.OpGet(prefix, clientv3.WithPrefix()))
	if err != nil {
		return nil, err
	}
	var marks []registry.SnapshotMark
	for _, kv := range ranges[0] {
		m := registry.SnapshotMark{Revision: kv.ModRevision}
		if err := json.Unmarshal(kv.Value, &m); err != nil || !ValidName(m.VM) {
			return nil, fmt.Errorf("etcd: record %s is damaged", kv.Key)
		}
		marks = append(marks, m)
	}
	return marks, nil
}

// SaveSnapshotMark writes a mark. If the mark was read from etcd, it must be unchanged there.
func (c *Client) SaveSnapshotMark(ctx context.Context, m registry.SnapshotMark) error {
	return c.changeMark(ctx, m, clientv3.OpPut(markKey(m), encode(m)))
}

// DropSnapshotMark removes a mark. If the mark was read from etcd, it must be unchanged there.
func (c *Client) DropSnapshotMark(ctx context.Context, m registry.SnapshotMark) error {
	return c.changeMark(ctx, m, clientv3.OpDelete(markKey(m)))
}

func (c *Client) changeMark(ctx context.Context, m registry.SnapshotMark, op clientv3.Op) error {
	var when []clientv3.Cmp
	if m.Revision != 0 {
		when = append(when, unchanged(markKey(m), m.Revision))
	}
	return c.writeIfAll(ctx, when, op)
}
