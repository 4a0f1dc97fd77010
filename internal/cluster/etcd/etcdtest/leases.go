// SPDX-License-Identifier: Apache-2.0

package etcdtest

import (
	"cmp"
	"context"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

type leases struct {
	clientv3.Lease
	s *Server
}

type lease struct {
	life time.Duration
	end  *time.Timer
}

func (l leases) Grant(_ context.Context, seconds int64) (*clientv3.LeaseGrantResponse, error) {
	s := l.s
	s.mu.Lock()
	defer s.mu.Unlock()
	s.granted++
	id, life := s.granted, cmp.Or(s.LeaseTime, time.Duration(seconds)*time.Second)
	s.leases[id] = &lease{life, time.AfterFunc(life, func() { s.expire(id) })}
	return &clientv3.LeaseGrantResponse{ID: id}, nil
}

func (l leases) KeepAliveOnce(_ context.Context, id clientv3.LeaseID) (*clientv3.LeaseKeepAliveResponse, error) {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	switch held := l.s.leases[id]; {
	case l.s.Down.Load():
		return nil, context.DeadlineExceeded
	case held == nil:
		return nil, rpctypes.ErrLeaseNotFound
	default:
		held.end.Reset(held.life)
		return &clientv3.LeaseKeepAliveResponse{ID: id}, nil
	}
}

func (s *Server) expire(id clientv3.LeaseID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.leases, id)
	for _, kv := range s.kvs {
		if kv.Lease == int64(id) {
			s.write(mvccpb.DELETE, &mvccpb.KeyValue{Key: kv.Key, ModRevision: s.revision + 1})
		}
	}
}
