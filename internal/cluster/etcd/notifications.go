// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"encoding/json"

	"tandem/internal/cluster/notify"
)

const (
	notificationsKey = root + "notifications"
	annexKey         = root + "notifications-annex"
)

// EditLedger reads the cluster's ledger of notifications, and writes it if edit has changed it. It returns
// ErrChanged if another host was first.
func (c *Client) EditLedger(ctx context.Context, edit func(*notify.Ledger) error) error {
	ledger, revision, err := readRecord[notify.Ledger](ctx, c, notificationsKey)
	if err != nil {
		return err
	}
	// The annex is written only together with the ledger, so the ledger's revision guards both.
	annex, _, err := readRecord[notify.Annex](ctx, c, annexKey)
	if err != nil {
		return err
	}
	before := encode(ledger) + encode(annex)
	l := ledger.Join(annex)
	if err := edit(&l); err != nil {
		return err
	}
	ledger, annex = l.Split()
	if encode(ledger)+encode(annex) == before {
		return nil
	}
	putLedger, err := c.putKeeping(ctx, notificationsKey, ledger)
	if err != nil {
		return err
	}
	putAnnex, err := c.putKeeping(ctx, annexKey, annex)
	if err != nil {
		return err
	}
	return c.writeIf(ctx, unchanged(notificationsKey, revision), putLedger, putAnnex)
}

// Ledger reads the cluster's ledger of notifications, without its annex.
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
