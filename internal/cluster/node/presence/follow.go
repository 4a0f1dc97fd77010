// SPDX-License-Identifier: Apache-2.0

package presence

import (
	"context"
	"fmt"
	"sync"

	"tandem/client"
	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

// Follower fetches the newest times and counters of the other servers.
type Follower struct {
	local     *local.Host
	records   *records.Records
	peers     *peers.Peers
	following sync.Map // the names of the servers that a goroutine asks
}

// NewFollower connects a Follower to the parts that it uses.
func NewFollower(lh *local.Host, rc *records.Records, ps *peers.Peers) *Follower {
	return &Follower{local: lh, records: rc, peers: ps}
}

// Keep begins to follow each server that is up, until a request to it fails.
func (f *Follower) Keep(ctx context.Context, c *etcd.Client) error {
	for _, peer := range f.records.PeersUp(f.records.Newest()) {
		if _, already := f.following.LoadOrStore(peer.Name, nil); !already {
			f.local.Go(func() {
				defer f.following.Delete(peer.Name)
				f.follow(ctx, c, peer)
			})
		}
	}
	return nil
}

func (f *Follower) follow(ctx context.Context, c *etcd.Client, peer client.Node) {
	httpClient := f.peers.PeerClient(peer, askTime)
	defer httpClient.CloseIdleConnections()
	for has := int64(0); f.records.Client() == c; {
		var fresh registry.Fresh
		if f.peers.AskBy(ctx, httpClient, peer, "GET", fmt.Sprint("alive?has=", has), nil, &fresh) != nil {
			return
		}
		if fresh.Serial != has {
			has = fresh.Serial
			c.Refresh(peer.Name, fresh)
			f.records.Changed.Raise()
		}
		select { // a peer must not keep this daemon busy
		case <-ctx.Done():
		case <-controller.Next(local.Tick):
		}
	}
}
