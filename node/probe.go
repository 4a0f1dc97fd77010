// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"time"

	"tandem/host/etcd"
)

const (
	// proveEvery is how often a host writes to etcd to see that it could.
	proveEvery = 5 * time.Second
	// roomEvery is how long a full etcd is left in peace between two attempts to make room, in which
	// its members stand still for seconds.
	roomEvery = 10 * time.Minute
)

// prober finds out whether a copy that must claim its VM could: etcd may answer and take no writes.
type prober struct {
	wrote  time.Time // or tried to
	told   error
	tidied time.Time
}

// ask says why etcd takes no writes; full is that a member has said so. An etcd that is silent is no
// business of this: see votes.
func (p *prober) ask(ctx context.Context, c *etcd.Client, full bool) error {
	switch {
	case full:
		p.told = etcd.ErrFull
	case p.told != nil || time.Since(p.wrote) >= proveEvery:
		p.wrote = time.Now()
		if err := c.Probe(ctx); ctx.Err() == nil && !errors.Is(err, etcd.ErrSilent) && !errors.Is(err, etcd.ErrForgot) {
			p.told = err
		}
	}
	return p.told
}

// tidy makes room in a full etcd of ours. The node of its leader does that.
func (n *Node) tidy(ctx context.Context, c *etcd.Client, p *prober, members []etcd.Member) {
	n.mu.Lock()
	server := n.server
	n.mu.Unlock()
	if !errors.Is(p.told, etcd.ErrFull) || server == nil || !server.Leads() || time.Since(p.tidied) < roomEvery {
		return
	}
	p.tidied = time.Now()
	err := c.MakeRoom(ctx, members)
	n.opt.Log.Warn("etcd ran out of space, so old revisions were compacted to free some", "err", err)
}
