// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"

	"tandem/registry"
)

// SaveStorage changes what a host reports about its replicated disks.
func (c *Client) SaveStorage(ctx context.Context, s *registry.Snapshot, host string, st *registry.Storage) error {
	return saveBeside(ctx, c, s, s.Storage, "storage/", host, st)
}

// SaveDiscard asks for a replicated disk to be deleted; nil ends the request.
func (c *Client) SaveDiscard(ctx context.Context, s *registry.Snapshot, disk string, d *registry.Discard) error {
	return saveBeside(ctx, c, s, s.Discards, "discards/", disk, d)
}
