// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"net/url"
)

// Disks lists every host's copies of replicated disks.
func (c *Client) Disks(ctx context.Context) (list []ReplicatedFile, err error) {
	return list, c.call(ctx, "GET", "/disks", nil, &list)
}

// DeleteDisk deletes all copies of a replicated disk that is in no drive.
func (c *Client) DeleteDisk(ctx context.Context, disk string) error {
	return c.call(ctx, "DELETE", "/disks/"+url.PathEscape(disk), nil, nil)
}

// DeleteWithDisks ends a VM and removes its record and its replicated disks.
func (c *Client) DeleteWithDisks(ctx context.Context, name string) error {
	return c.call(ctx, "DELETE", "/vms/"+url.PathEscape(name)+"?disks=delete", nil, nil)
}

// StartStale starts a VM from a stale copy of its replicated disks.
func (c *Client) StartStale(ctx context.Context, name string, q StaleStartRequest) (a StaleStart, err error) {
	return a, c.call(ctx, "POST", "/vms/"+url.PathEscape(name)+"/start-stale", q, &a)
}
