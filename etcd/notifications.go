// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"

	"tandem/notify"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const notificationsKey = root + "notifications"

// EditLedger reads the cluster's ledger of notifications, and writes it if edit has changed it. It returns
// ErrChanged if another host was first.
func (c *Client) EditLedger(ctx context.Context, edit func(*notify.Ledger) error) error {
	l, revision, err := readRecord[notify.Ledger](ctx, c, notificationsKey)
	if err != nil {
		return err
	}
	before := encode(l)
	if err := edit(&l); err != nil || encode(l) == before {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	resp, err := c.transact(ctx, []clientv3.Cmp{c.ours(), unchanged(notificationsKey, revision)}, []clientv3.Op{clientv3.OpPut(notificationsKey, encode(l))}, nil)
	if err == nil && !resp.Succeeded {
		return ErrChanged
	}
	return err
}
