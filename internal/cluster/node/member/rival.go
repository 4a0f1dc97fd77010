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
	if mb.local.Witness && own.HasLeader() { // its server goes first, because it needs a quorum to save its records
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
	if !own.HasLeader() && mb.isLeftOut(ctx, set) { // it had joined the server that has given way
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
	cfg := set.EtcdConfig(mb.local.State)
	cfg.Endpoints, cfg.Guard = []string{url}, ""
	c, err := mb.local.System.Etcd().Dial(cfg)
	if err != nil {
		return false
	}
	defer c.Close()
	if !lacks(ctx, c, set) {
		return false
	}
	theirs, err := c.Load(ctx)
	if err != nil || !theirs.Identity.Confirmed.After(ours.Confirmed) {
		return false
	}
	return theirs.Identity.Generation > ours.Generation || c.ConfirmAbove(ctx, ours) == nil
}

// isLeftOut reports whether the other members have a quorum, and no place for this host.
func (mb *Member) isLeftOut(ctx context.Context, set *local.Settings) bool {
	c, _ := mb.others(set)
	if c == nil {
		return false
	}
	defer c.Close()
	return lacks(ctx, c, set)
}

// lacks reports whether an etcd answers, and has no member for a host.
func lacks(ctx context.Context, c *etcd.Client, set *local.Settings) bool {
	list, err := c.Members(ctx)
	return err == nil && !slices.ContainsFunc(list, func(m etcd.Member) bool { return m.Name == set.Name || m.Peer == set.PeerURL() })
}
