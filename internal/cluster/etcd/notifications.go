// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"encoding/json"

	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/internal/cluster/notify"
)

const (
	notificationsKey = root + "notifications"
	annexKey         = root + "notifications-annex"
)

// EditLedger reads the cluster's ledger of notifications, and writes it if edit has changed it. It returns
// ErrChanged if another host was first.
func (c *Client) EditLedger(ctx context.Context, edit func(*notify.Ledger) error) error {
	l, revision, err := readRecord[notify.Ledger](ctx, c, notificationsKey)
	if err != nil {
		return err
	}
	// Release 0.11 reads the instabilities only from a second record, in which earlier releases have also stored some open troubles.
	// It is written only together with the ledger, so the ledger's revision guards both.
	annex, _, err := readRecord[notify.Ledger](ctx, c, annexKey)
	if err != nil {
		return err
	}
	l.Open, l.Unstable = append(annex.Open, l.Open...), annex.Unstable
	before := encode(l)
	if err := edit(&l); err != nil || encode(l) == before {
		return err
	}
	put, err := c.putKeeping(ctx, notificationsKey, l)
	if err != nil {
		return err
	}
	return c.writeIf(ctx, unchanged(notificationsKey, revision), put, clientv3.OpPut(annexKey, encode(notify.Ledger{Unstable: l.Unstable})))
}

// Ledger reads the cluster's ledger of notifications.
func (c *Client) Ledger(ctx context.Context) (notify.Ledger, error) {
	ledger, _, err := readRecord[notify.Ledger](ctx, c, notificationsKey)
	return ledger, err
}

// failingTargets takes what a Snapshot needs from the stored ledger. That includes no secret.
func failingTargets(stored []byte) map[string]notify.Failure {
	var l notify.Ledger
	if json.Unmarshal(stored, &l) != nil {
		return nil
	}
	return l.Failing()
}
