// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/internal/cluster/registry"
)

// Inventories are not part of Load: they may be long, and placement needs none.
const inventoriesKey = root + "snapshot-inventories/"

// Inventories returns what each host has last reported, by host.
func (c *Client) Inventories(ctx context.Context) (map[string]registry.Inventory, error) {
	ranges, err := c.get(ctx, clientv3.OpGet(inventoriesKey, clientv3.WithPrefix()))
	if err != nil {
		return nil, err
	}
	all := map[string]registry.Inventory{}
	for _, kv := range ranges[0] {
		var has registry.Inventory
		if err := json.Unmarshal(kv.Value, &has); err != nil {
			return nil, fmt.Errorf("etcd: record %s is damaged: %w", kv.Key, err)
		}
		all[strings.TrimPrefix(string(kv.Key), inventoriesKey)] = has
	}
	return all, nil
}

// SaveInventory records which snapshots a host has.
func (c *Client) SaveInventory(ctx context.Context, host string, has registry.Inventory) error {
	return c.writeIfAll(ctx, nil, clientv3.OpPut(inventoriesKey+host, encode(has)))
}
