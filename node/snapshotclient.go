// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"encoding/json"
	"io"
)

// ExportSnapshot returns the stream of a snapshot, which the caller closes.
func (c *Client) ExportSnapshot(ctx context.Context, vm, snapshot string, memory bool) (io.ReadCloser, error) {
	path := "/" + snapshotPath(vm, snapshot) + "/export"
	if !memory {
		path += "?memory=no"
	}
	resp, err := c.do(ctx, "GET", path, nil)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

// ImportSnapshot stores the snapshot in a stream. If it creates a VM, VM tells how far its disks are.
func (c *Client) ImportSnapshot(ctx context.Context, stream io.Reader, q ImportRequest) (done Imported, err error) {
	resp, err := c.do(ctx, "POST", "/snapshots/import?"+q.query().Encode(), stream)
	if err != nil {
		return done, err
	}
	defer resp.Body.Close()
	return done, json.NewDecoder(io.LimitReader(resp.Body, maxRaw)).Decode(&done)
}
