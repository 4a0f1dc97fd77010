// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"time"

	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
)

// This file has the passes that join several parts.

// confirmView decides whether this machine can use etcd.
func (cs *controllers) confirmView(ctx context.Context, c *etcd.Client) error {
	s, err := c.View(ctx)
	_, announceErr := cs.announcer.State(c)
	err = cmp.Or(err, announceErr, cs.replicas.failure())
	switch {
	case cs.records.Client() != c || ctx.Err() != nil:
	case err != nil:
		cs.records.SetTrouble(err)
		cs.acted.Raise()
	default:
		cs.records.SetNewest(s)
	}
	return nil
}

// renew renews this server's lease. The other machines trust the server's report while the lease lasts, so it is not renewed
// while a vital controller hangs.
func (cs *controllers) renew(ctx context.Context, c *etcd.Client) error {
	if name := cs.hanging(); name != "" {
		cs.local.Log.Warn("a controller hangs, so the other machines will take this host for down: check its drives", "controller", name)
		return nil
	}
	cs.announcer.Renew(ctx, c)
	return nil
}

func (cs *controllers) report(ctx context.Context, c *etcd.Client) error {
	if !cs.collected.Load() || cs.hanging() != "" {
		return nil
	}
	alive := cs.executor.Alive()
	alive.Archived, alive.Fence = cs.shipper.Reports(), cs.fences.Found()
	alive.Addresses, alive.SandboxGap = cs.addresses.Reports(), cs.local.SandboxGap()
	alive.Packets, alive.Sources = cs.table.Packets(), cs.table.Sources()
	alive.MissesPulses, alive.Arrivals = cs.health.MissesPulses.Load(), cs.arrivals.Reports()
	tried, before := cs.announcer.State(c)
	cs.announcer.Announce(ctx, c, alive)
	_, failed := cs.announcer.State(c)
	if failed == nil && (!tried || before != nil) { // a kick leads to another report, so a failure must not cause one
		cs.local.Kick()
	}
	return failed
}

func (cs *controllers) collect(ctx context.Context) {
	now, known := time.Now(), cs.replicas.known.Load()
	if !known && !cs.isWitness() {
		return
	}
	changed := cs.evidence.Collect(ctx, now)
	cs.collected.Store(true)
	if changed || cs.health.Pressing(now) || cs.reported.Load() == nil {
		cs.found.Raise()
	}
}

func (cs *controllers) judge(ctx context.Context) error {
	defer cs.reporter.PublishInfo()
	return cs.viewing(func(_ context.Context, _ *etcd.Client, s *registry.Snapshot, now time.Time) error {
		defer cs.judged.Raise()
		return cs.reporter.Publish(s, now)
	})(ctx)
}

func (cs *controllers) noteConditions(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) error {
	return cs.evidence.NoteConditions(ctx, c, s, now, cs.outages.DownSince())
}

func (cs *controllers) keepAddresses(ctx context.Context) error {
	changed, err := cs.addresses.Keep(ctx)
	if changed {
		cs.found.Raise()
	}
	return err
}

func (cs *controllers) keepTasks(ctx context.Context, _ *etcd.Client, s *registry.Snapshot, now time.Time) error {
	cs.tasks.Keep(ctx, s, now)
	return nil
}

func (cs *controllers) keepBootFiles(ctx context.Context, _ *etcd.Client, s *registry.Snapshot, now time.Time) error {
	cs.cache.Update(ctx, s, now, cs.catalog.WithSnapshotVMs)
	return nil
}
