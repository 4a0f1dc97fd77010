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
	// proveEvery is how often the leader's host writes to etcd as a test. The write proves for all VMs that a claim is possible,
	// and reveals a member whose drive hangs.
	proveEvery = 3*time.Second - local.Tick
	// roomEvery and roomAgain separate two attempts to make room in a full etcd. Each attempt stops the members for seconds.
	// roomEvery applies if the live data itself was too large. Otherwise roomAgain applies, because a member that had not shrunk
	// yet may have raised the alarm again.
	roomEvery = 10 * time.Minute
	roomAgain = 15 * time.Second
)

// prober finds out whether a copy could claim its VM now, because etcd may answer reads and still refuse writes.
type prober struct {
	wrote          time.Time // when the last test write was tried
	refusal        error     // why etcd refuses writes, or nil
	nextCompaction time.Time
}

// whyNoWrites returns why etcd takes no writes, or nil. full says that a member has reported a lack of space, and proves says
// that it is this host's job to make the test writes. An etcd that does not answer at all is reported elsewhere.
func (p *prober) whyNoWrites(ctx context.Context, c *etcd.Client, full, proves bool) error {
	switch {
	case full:
		p.refusal = etcd.ErrFull
	case p.refusal != nil || proves && time.Since(p.wrote) >= proveEvery:
		p.wrote = time.Now()
		if err := c.Probe(ctx); ctx.Err() == nil && !errors.Is(err, etcd.ErrSilent) && !errors.Is(err, etcd.ErrForgot) {
			p.refusal = err
		}
	}
	return p.refusal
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
	if !errors.Is(p.refusal, etcd.ErrFull) || !server.Leads() || time.Now().Before(p.nextCompaction) {
		return
	}
	err := c.MakeRoom(ctx, members)
	p.nextCompaction = time.Now().Add(roomAgain)
	if errors.Is(err, etcd.ErrCrowded) {
		p.nextCompaction = time.Now().Add(roomEvery)
	}
	mb.local.Log.Warn("etcd ran out of space, so old revisions were compacted to free some", "err", err)
}
