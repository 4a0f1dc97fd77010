// SPDX-License-Identifier: Apache-2.0

// Package etcdtest is an etcd in memory. It uses no socket, so it runs on the fake clock of package synctest.
package etcdtest

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/etcd"
)

// Server has the requests that a daemon makes of an external etcd.
type Server struct {
	pb.KVClient // the others panic

	Down      atomic.Bool   // requests fail
	Deaf      atomic.Bool   // watches deliver nothing
	Drops     atomic.Int64  // how many of the next transactions are lost in a change of the leader
	Scans     atomic.Int64  // transactions that have read many prefixes
	LeaseTime time.Duration // replaces the time that a client asks for, unless it is 0

	term    atomic.Uint64
	written controller.Signal

	mu        sync.Mutex
	kvs       map[string]*mvccpb.KeyValue
	revision  int64
	log       []*clientv3.Event // after the revision compacted
	compacted int64
	leases    map[clientv3.LeaseID]*lease
	granted   clientv3.LeaseID
}

// New returns a Server with an empty cluster.
func New(t *testing.T) *Server {
	s := &Server{kvs: map[string]*mvccpb.KeyValue{}, leases: map[clientv3.LeaseID]*lease{}}
	if err := s.Client(t, "founder", "").Found(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s
}

// Client connects a host, whose guard file may be empty.
func (s *Server) Client(t *testing.T, host, guard string) *etcd.Client {
	c := clientv3.NewCtxClient(t.Context())
	c.KV, c.Lease, c.Watcher = clientv3.NewKVFromKVClient(s, nil), leases{s: s}, watcher{s: s}
	return etcd.Over(c, etcd.Config{Cluster: "test", Node: host, Guard: guard})
}

// Size returns the number of writes so far, and the bytes of all keys and values.
func (s *Server) Size() (revision, size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, kv := range s.kvs {
		size += int64(len(kv.Key) + len(kv.Value))
	}
	return s.revision, size
}

// Backup returns a function that puts the present data back.
func (s *Server) Backup() (restore func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	kvs, revision := maps.Clone(s.kvs), s.revision
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.kvs, s.revision, s.compacted, s.log = kvs, revision, revision, nil
	}
}

// Forget compacts all revisions.
func (s *Server) Forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.log, s.compacted = nil, s.revision
}

// Txn implements pb.KVClient.
func (s *Server) Txn(ctx context.Context, q *pb.TxnRequest, _ ...grpc.CallOption) (*pb.TxnResponse, error) {
	if s.Down.Load() || ctx.Err() != nil {
		return nil, cmp.Or(ctx.Err(), context.DeadlineExceeded)
	}
	if s.Drops.Load() > 0 {
		s.Drops.Add(-1)
		s.term.Add(1)
		<-ctx.Done()
		return nil, ctx.Err()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r, ops := &pb.TxnResponse{Succeeded: !slices.ContainsFunc(q.Compare, s.fails)}, q.Failure
	if r.Succeeded {
		ops = q.Success
	}
	if len(ops) > 20 {
		s.Scans.Add(1)
	}
	next := s.revision + 1
	for _, op := range ops {
		r.Responses = append(r.Responses, s.do(op, next))
	}
	r.Header = s.header()
	return r, nil
}

func (s *Server) header() *pb.ResponseHeader {
	return &pb.ResponseHeader{Revision: s.revision, RaftTerm: 1 + s.term.Load()}
}

// Range implements pb.KVClient.
func (s *Server) Range(_ context.Context, q *pb.RangeRequest, _ ...grpc.CallOption) (*pb.RangeResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.do(&pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: q}}, 0).GetResponseRange(), nil
}

// DeleteRange implements pb.KVClient.
func (s *Server) DeleteRange(ctx context.Context, q *pb.DeleteRangeRequest, _ ...grpc.CallOption) (*pb.DeleteRangeResponse, error) {
	r, err := s.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: q}}}})
	return &pb.DeleteRangeResponse{Header: r.GetHeader()}, err
}

func (s *Server) fails(c *pb.Compare) bool {
	kv := s.kvs[string(c.Key)]
	order := cmp.Compare(kv.GetModRevision(), c.GetModRevision())
	if c.Target == pb.Compare_CREATE {
		order = cmp.Compare(kv.GetCreateRevision(), c.GetCreateRevision())
	}
	return c.Result != [...]pb.Compare_CompareResult{pb.Compare_LESS, pb.Compare_EQUAL, pb.Compare_GREATER}[order+1]
}

func (s *Server) do(op *pb.RequestOp, revision int64) *pb.ResponseOp {
	if q := op.GetRequestRange(); q != nil {
		kvs := s.between(q.Key, q.RangeEnd)
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: &pb.RangeResponse{Header: s.header(), Kvs: kvs, Count: int64(len(kvs))}}}
	}
	if q := op.GetRequestPut(); q != nil {
		created := cmp.Or(s.kvs[string(q.Key)].GetCreateRevision(), revision)
		s.write(mvccpb.PUT, &mvccpb.KeyValue{Key: q.Key, Value: q.Value, Lease: q.Lease, CreateRevision: created, ModRevision: revision})
	}
	if q := op.GetRequestDeleteRange(); q != nil {
		for _, kv := range s.between(q.Key, q.RangeEnd) {
			s.write(mvccpb.DELETE, &mvccpb.KeyValue{Key: kv.Key, ModRevision: revision})
		}
	}
	return &pb.ResponseOp{}
}

func (s *Server) between(first, end []byte) (list []*mvccpb.KeyValue) {
	if kv := s.kvs[string(first)]; kv != nil && len(end) == 0 {
		return append(list, kv)
	}
	for key, kv := range s.kvs {
		if key >= string(first) && key < string(end) {
			list = append(list, kv)
		}
	}
	slices.SortFunc(list, func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
	return list
}

func (s *Server) write(kind mvccpb.Event_EventType, kv *mvccpb.KeyValue) {
	if s.kvs[string(kv.Key)] = kv; kind == mvccpb.DELETE {
		delete(s.kvs, string(kv.Key))
	}
	s.revision, s.log = kv.ModRevision, append(s.log, &clientv3.Event{Type: kind, Kv: kv})
	s.written.Raise()
}
