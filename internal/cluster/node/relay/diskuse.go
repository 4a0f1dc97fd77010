// SPDX-License-Identifier: Apache-2.0

package relay

import (
	"context"
	"fmt"
	"net/url"
	"strconv"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/diskuse"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
)

// DiskUse says how a guest uses one of its disks. The primary's host answers, because it has every disk.
func (rl *Relay) DiskUse(ctx context.Context, name string, query url.Values) (client.DiskUse, error) {
	v, slot, err := rl.diskAsked(ctx, name, query)
	if err != nil || !v.Power {
		return client.DiskUse{Use: client.Unused}, err
	}
	p, _, _, err := rl.Find(ctx, v.Name)
	if err != nil {
		return client.DiskUse{}, err
	}
	if p.here {
		return rl.DiskUseHere(ctx, name, query)
	}
	var use client.DiskUse
	err = rl.peers.AskPeer(ctx, p.Peer, peers.OrderTime, "GET", fmt.Sprintf("vms/%s/disk-use?slot=%d", url.PathEscape(v.Name), slot), nil, &use)
	return use, err
}

// DiskUseHere is DiskUse for a VM whose primary is on this host.
func (rl *Relay) DiskUseHere(ctx context.Context, name string, query url.Values) (client.DiskUse, error) {
	v, slot, err := rl.diskAsked(ctx, name, query)
	if err == nil {
		_, err = rl.table.PrimaryHere(v.Name)
	}
	if err != nil {
		return client.DiskUse{}, err
	}
	return client.DiskUse{Use: diskuse.Of(ctx, v, slot, rl.local.DiskDir(v.Name).Resolve)}, nil
}

func (rl *Relay) diskAsked(ctx context.Context, name string, query url.Values) (v registry.VM, slot int, err error) {
	if _, _, v, err = rl.records.LoadVM(ctx, name); err != nil {
		return v, 0, err
	}
	if slot, err = strconv.Atoi(query.Get("slot")); err != nil {
		return v, 0, api.Refuse("give the disk's number as slot; the first one is 0")
	}
	_, err = specs.DiskIn(v, slot)
	return v, slot, err
}
