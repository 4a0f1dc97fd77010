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
func (cs *controllers) confirmView(ctx context.Context, c *etcd.Client) {
	s, err := c.View(ctx)
	_, unheard := cs.announcer.State(c)
	switch err = cmp.Or(err, unheard, cs.replicas.failure()); {
	case cs.records.Client() != c || ctx.Err() != nil:
	case err != nil:
		cs.records.SetTrouble(err)
		cs.acted.Raise()
	default:
		cs.records.SetNewest(s)
	}
}

// renew keeps this server up in the others' eyes. They trust its report for that long, so it stops if that is no longer made.
func (cs *controllers) renew(ctx context.Context, c *etcd.Client) {
	if name := cs.hanging(); name != "" {
		cs.local.Log.Warn("a controller hangs, so the other machines will take this host for down: check its drives", "controller", name)
		return
	}
	cs.announcer.Renew(ctx, c)
}

func (cs *controllers) report(ctx context.Context, c *etcd.Client) {
	if !cs.collected.Load() || cs.hanging() != "" {
		return
	}
	alive := cs.executor.Alive()
	alive.CanArchive, alive.Archived = true, cs.shipper.Reports()
	tried, failed := cs.announcer.State(c)
	if cs.announcer.Announce(ctx, c, alive); !tried || failed != nil {
		cs.local.Kick()
	}
}

func (cs *controllers) collect(ctx context.Context) {
	now, known := time.Now(), cs.replicas.known.Load()
	if !known && !cs.isWitness() {
		return
	}
	changed := cs.evidence.Collect(ctx, now)
	if cs.collected.Store(true); changed || cs.health.Pressing(now) || cs.reported.Load() == nil {
		cs.found.Raise()
	}
}

func (cs *controllers) judge(ctx context.Context) {
	defer cs.reporter.PublishInfo()
	cs.viewing(func(_ context.Context, _ *etcd.Client, s *registry.Snapshot, now time.Time) {
		cs.reporter.Publish(s, now)
		cs.judged.Raise()
	})(ctx)
}

func (cs *controllers) noteConditions(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) {
	cs.evidence.NoteConditions(ctx, c, s, now, cs.outages.DownSince())
}

func (cs *controllers) keepTasks(ctx context.Context, _ *etcd.Client, s *registry.Snapshot, now time.Time) {
	cs.tasks.Keep(ctx, s, now)
}

func (cs *controllers) keepBootFiles(ctx context.Context, _ *etcd.Client, s *registry.Snapshot, now time.Time) {
	cs.cache.Update(ctx, s, now, cs.catalog.WithSnapshotVMs)
}
