// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/system"
	"tandem/internal/cluster/paths"
)

// NewLinkChecks returns the pass that probes the links to the other hosts, once this host is in a cluster.
func (hm *Monitor) NewLinkChecks() func(context.Context) {
	var watch system.LinkWatch
	var name string
	var peers map[string]paths.Host
	path := filepath.Join(hm.local.State, local.PeersFile)
	return func(ctx context.Context) {
		if watch == nil {
			var self paths.Host
			name, self = hm.linkIdentity()
			if self == nil {
				return
			}
			if b, err := os.ReadFile(path); err != nil || json.Unmarshal(b, &peers) != nil {
				peers = nil
			}
			watch = hm.local.System.WatchLinks(self, hm.local.Log, func(peer string) {
				hm.records.EventSoon(ctx, "", records.KindRepaired, "the route from "+name+" to "+peer+" over the second network had been removed, and was added again")
			})
			watch.SetPeers(peers)
			hm.local.Go(func() { watch.Run(ctx) })
		}
		if v := hm.View.Load(); v != nil && !maps.EqualFunc(peers, linkPeers(name, v.Nodes), slices.Equal) {
			peers = linkPeers(name, v.Nodes)
			if err := local.SaveJSON(path, peers); err != nil {
				hm.local.Log.Warn("could not save the addresses of the other hosts", "err", err)
			}
		}
		watch.SetPeers(peers, hm.records.Newest().MeteredPeers(name)...)
		lossy, narrow := map[string]bool{}, map[string]bool{}
		for _, s := range watch.States() {
			link := judge.LinkName(name, s.Peer, s.Network)
			hm.note(client.Subject(client.KindLink, link), TroubleOf(s.Trouble, s.Trouble != nil), time.Now())
			narrow[s.Peer] = errors.Is(s.Trouble, paths.ErrMTU) || narrow[s.Peer] && s.Trouble != nil
			if s.Loss != paths.Unmeasured {
				lossy[link] = s.Loss == paths.Lossy
			}
		}
		hm.lossy.Store(&lossy)
		hm.narrow.Store(&narrow)
	}
}

// linkIdentity returns this host's name and addresses, if it is in a cluster.
func (hm *Monitor) linkIdentity() (name string, self paths.Host) {
	if hm.records.Settings() == nil {
		return "", nil
	}
	self = hm.local.LinkAddresses(hm.records.Settings())
	if hm.local.SecondAddress.IsValid() && len(self) == 1 {
		hm.local.Log.Warn("--second-address is ignored: give another address of the same IP version as the first", "first", hm.records.Settings().Address)
	}
	return hm.records.Self(), self
}

func linkPeers(self string, nodes []client.Node) map[string]paths.Host {
	peers := map[string]paths.Host{}
	for _, h := range nodes {
		if h.Name != self && len(h.Links) > 0 {
			peers[h.Name] = h.Links
		}
	}
	return peers
}

// Narrow returns the machines that get only this machine's small packets, because the MTU of the path is too low.
func (hm *Monitor) Narrow() map[string]bool { return *cmp.Or(hm.narrow.Load(), new(map[string]bool)) }
