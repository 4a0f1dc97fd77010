// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"errors"
	"time"

	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
)

const (
	// proveEvery is how often the leader's host writes to etcd. That proves it for all VMs, and shows a member whose drive hangs.
	proveEvery = 3*time.Second - local.Tick
	// roomEvery is how long a full etcd is left in peace between two attempts to make room, in which
	// its members stand still for seconds. roomAgain applies unless the data in use was too much: a member
	// that had not shrunk yet may have raised the alarm again.
	roomEvery = 10 * time.Minute
	roomAgain = 15 * time.Second
)

// prober finds out whether a copy that must claim its VM could: etcd may answer and take no writes.
type prober struct {
	wrote    time.Time // or tried to
	told     error
	nextTidy time.Time
}

// whyNoWrites returns why etcd takes no writes. full says that a member has reported a lack of space. An etcd that does not
// answer is reported elsewhere. proves says that it is this host's job to try.
func (p *prober) whyNoWrites(ctx context.Context, c *etcd.Client, full, proves bool) error {
	switch {
	case full:
		p.told = etcd.ErrFull
	case p.told != nil || proves && time.Since(p.wrote) >= proveEvery:
		p.wrote = time.Now()
		if err := c.Probe(ctx); ctx.Err() == nil && !errors.Is(err, etcd.ErrSilent) && !errors.Is(err, etcd.ErrForgot) {
			p.told = err
		}
	}
	return p.told
}

// reclaimSpace makes room in an embedded etcd that is full. The leader's host compacts it, and each host defragments its own
// member.
func (mb *Member) reclaimSpace(ctx context.Context, c *etcd.Client, p *prober, members []etcd.Member) {
	server := mb.embedded()
	if server == nil {
		return
	}
	if err := server.Shrink(); err != nil {
		mb.local.Log.Warn("could not defragment this host's etcd member", "err", err)
	}
	if !errors.Is(p.told, etcd.ErrFull) || !server.Leads() || time.Now().Before(p.nextTidy) {
		return
	}
	err := c.MakeRoom(ctx, members)
	if p.nextTidy = time.Now().Add(roomAgain); errors.Is(err, etcd.ErrCrowded) {
		p.nextTidy = time.Now().Add(roomEvery)
	}
	mb.local.Log.Warn("etcd ran out of space, so old revisions were compacted to free some", "err", err)
}
