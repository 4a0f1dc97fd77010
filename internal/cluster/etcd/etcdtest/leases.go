// SPDX-License-Identifier: Apache-2.0

package etcdtest

import (
	"cmp"
	"context"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

type leases struct {
	clientv3.Lease // the other requests panic
	c              *conn
}

type lease struct {
	id   clientv3.LeaseID
	life time.Duration
}

func (s *store) lease(id clientv3.LeaseID) int {
	return slices.IndexFunc(s.leases, func(l lease) bool { return l.id == id })
}

func (leases) Close() error { return nil }

func (l leases) Grant(ctx context.Context, seconds int64) (*clientv3.LeaseGrantResponse, error) {
	r := &clientv3.LeaseGrantResponse{}
	return r, l.c.ask(ctx, false, func(m *member) error {
		r.ID = clientv3.LeaseID(m.s.newID())
		granted := lease{r.ID, cmp.Or(m.s.LeaseTime, time.Duration(seconds)*time.Second)}
		m.group.leases = append(slices.Clip(m.group.leases), granted)
		m.s.extend(m.group, granted)
		return nil
	})
}

func (l leases) KeepAliveOnce(ctx context.Context, id clientv3.LeaseID) (*clientv3.LeaseKeepAliveResponse, error) {
	return &clientv3.LeaseKeepAliveResponse{ID: id}, l.c.ask(ctx, false, func(m *member) error {
		at := m.group.lease(id)
		if at < 0 {
			return rpctypes.ErrLeaseNotFound
		}
		m.s.extend(m.group, m.group.leases[at])
		return nil
	})
}

func (l leases) Revoke(ctx context.Context, id clientv3.LeaseID) (*clientv3.LeaseRevokeResponse, error) {
	return &clientv3.LeaseRevokeResponse{}, l.c.ask(ctx, false, func(m *member) error {
		m.group.expire(id)
		m.s.settle()
		return nil
	})
}

// extendLeases gives all leases their whole time again, as a new leader does.
func (s *Server) extendLeases(g *group) {
	for _, l := range g.leases {
		s.extend(g, l)
	}
}

func (s *Server) extend(g *group, l lease) {
	if timer := g.expiries[l.id]; timer != nil {
		timer.Reset(l.life)
		return
	}
	g.expiries[l.id] = s.after(l.life, func() {
		delete(g.expiries, l.id)
		if g.leader != nil {
			g.expire(l.id)
		}
	})
}

func (s *store) expire(id clientv3.LeaseID) {
	s.leases = slices.DeleteFunc(slices.Clone(s.leases), func(l lease) bool { return l.id == id })
	s.remove(slices.DeleteFunc(slices.Clone(s.kvs), func(kv *mvccpb.KeyValue) bool { return kv.Lease != int64(id) }), s.revision+1)
}
