// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"encoding/json"
	"path/filepath"
	"slices"
	"time"

	"tandem/internal/base/atomicfile"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

// If two servers have continued alone one after the other, each has an etcd that lacks the other, so their members never meet.
// The operator's later word counts: the server that continued first rejoins, like any other machine that was declared dead.
// Its data is removed only after its own member has stopped and the other has accepted it, so the two can't both give way.

// FindRival restarts this host's member if the cluster has gone on without it, and etcd could not notice that.
func (mb *Member) FindRival(ctx context.Context) {
	set, own, s := mb.records.Settings(), mb.survivor.latest(), mb.records.Newest()
	if set == nil || own == nil || own.Failed() != nil {
		return
	}
	for _, h := range s.Nodes {
		if h.Dead == "" || slices.ContainsFunc(own.Members(), func(m etcd.Member) bool { return m.Name == h.Name }) {
			continue
		}
		if url, known := local.EtcdURLOf(h); known && mb.giveWay(ctx, set, url, s.Identity) {
			mb.local.Log.Warn("another server has continued alone more recently, so this host discards its state of the cluster and rejoins", "host", h.Name)
			if err := mb.saveRecords(ctx); err != nil { // two copies of a VM would be worse than that loss
				mb.local.Log.Warn("could not save a cluster backup before this host rejoins", "err", err)
			}
			mb.rival.Store(&url)
			own.Interrupt()
			return
		}
	}
	if mb.records.Trouble() == nil && hasPlace(mb.records.Members(), set) { // its leader would prove nothing: a spare never misses one
		return
	}
	if url := mb.followServer(ctx, set); url != "" {
		mb.rival.Store(&url)
		own.Interrupt()
	}
}

// rejoinFile is the cluster backup that a server leaves in its state directory when it gives way.
const rejoinFile = "before-rejoin.json"

// saveRecords keeps what only this host has recorded, such as the VMs that were created while it was alone.
func (mb *Member) saveRecords(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	b, err := mb.Backup(ctx)
	if err != nil {
		return err
	}
	text, err := json.MarshalIndent(b, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(mb.local.State, rejoinFile), 0o600, text)
}

// giveWay reports whether the etcd at a URL does without this host, and was confirmed later than ours. It then has a higher
// generation too, or else the guards of our side would take it for a rollback.
func (mb *Member) giveWay(ctx context.Context, set *local.Settings, url string, ours registry.Identity) bool {
	c := mb.dialWithoutUs(ctx, set, url)
	if c == nil {
		return false
	}
	defer c.Close()
	theirs, err := c.Load(ctx)
	if err != nil || !theirs.Identity.Confirmed.After(ours.Confirmed) {
		return false
	}
	return theirs.Identity.Generation > ours.Generation || c.ConfirmAbove(ctx, ours) == nil
}

// followServer returns the URL of an etcd without this host, to which one of its servers now belongs, or "". It asks the daemons,
// because a server that has given way may be a spare, and a spare lists no members.
func (mb *Member) followServer(ctx context.Context, set *local.Settings) string {
	list, _ := peers.AskAny(ctx, mb.peers, set.Peers(), "GET", "members", nil, func(list []etcd.Member) bool { return len(list) > 0 && !hasPlace(list, set) })
	for _, m := range records.Voters(list) {
		if c := mb.dialWithoutUs(ctx, set, m.Client); c != nil {
			c.Close()
			return m.Client
		}
	}
	return ""
}

// dialWithoutUs connects to the etcd at a URL. It returns nil unless that has a quorum, and no member for this host.
func (mb *Member) dialWithoutUs(ctx context.Context, set *local.Settings, url string) *etcd.Client {
	cfg := set.EtcdConfig(mb.local.State)
	cfg.Endpoints, cfg.Guard = []string{url}, ""
	c, err := mb.local.System.Etcd().Dial(cfg)
	if err != nil {
		return nil
	}
	if list, err := c.Members(ctx); err != nil || hasPlace(list, set) {
		c.Close()
		return nil
	}
	return c
}

// hasPlace reports whether a host is among some members.
func hasPlace(list []etcd.Member, set *local.Settings) bool {
	return slices.ContainsFunc(list, func(m etcd.Member) bool { return m.Name == set.Name || m.Peer == set.PeerURL() })
}
