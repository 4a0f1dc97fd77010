// SPDX-License-Identifier: Apache-2.0

package etcdtest

import (
	"bytes"
	"cmp"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// store is the data at one revision. Writes leave a copy of it unchanged.
type store struct {
	kvs       []*mvccpb.KeyValue // sorted by key
	leases    []lease
	revision  int64
	log       []*clientv3.Event // after the revision compacted
	compacted int64
}

func (s *store) compact() { s.log, s.compacted = nil, s.revision }

func (s *store) transact(q *pb.TxnRequest) (succeeded bool, answers []*pb.ResponseOp, _ error) {
	ops := q.Failure
	succeeded = !slices.ContainsFunc(q.Compare, s.fails)
	if succeeded {
		ops = q.Success
	}
	for _, op := range ops {
		if id := op.GetRequestPut().GetLease(); id != 0 && s.lease(clientv3.LeaseID(id)) < 0 {
			return false, nil, rpctypes.ErrGRPCLeaseNotFound
		}
	}
	next := s.revision + 1
	for _, op := range ops {
		answers = append(answers, s.do(op, next))
	}
	return succeeded, answers, nil
}

func (s *store) fails(c *pb.Compare) bool {
	failsFor := func(kv *mvccpb.KeyValue) bool {
		order := cmp.Compare(kv.GetModRevision(), c.GetModRevision())
		if c.Target == pb.Compare_CREATE {
			order = cmp.Compare(kv.GetCreateRevision(), c.GetCreateRevision())
		}
		return c.Result != [...]pb.Compare_CompareResult{pb.Compare_LESS, pb.Compare_EQUAL, pb.Compare_GREATER}[order+1]
	}
	kvs := s.between(c.Key, c.RangeEnd)
	return slices.ContainsFunc(kvs, failsFor) || len(kvs) == 0 && failsFor(nil)
}

func (s *store) do(op *pb.RequestOp, revision int64) *pb.ResponseOp {
	if q := op.GetRequestRange(); q != nil {
		r := &pb.RangeResponse{}
		r.Kvs, r.Count = s.read(q)
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: r}}
	}
	if q := op.GetRequestPut(); q != nil {
		s.write(mvccpb.PUT, &mvccpb.KeyValue{Key: q.Key, Value: q.Value, Lease: q.Lease, CreateRevision: revision, ModRevision: revision})
	}
	if q := op.GetRequestDeleteRange(); q != nil {
		s.remove(s.between(q.Key, q.RangeEnd), revision)
	}
	return &pb.ResponseOp{}
}

func (s *store) read(q *pb.RangeRequest) (kvs []*mvccpb.KeyValue, count int64) {
	kvs = s.between(q.Key, q.RangeEnd)
	count = int64(len(kvs))
	if q.CountOnly {
		return nil, count
	}
	return slices.Clone(kvs[:min(count, cmp.Or(q.Limit, count))]), count
}

func (s *store) find(key []byte) (int, bool) {
	return slices.BinarySearchFunc(s.kvs, key, func(kv *mvccpb.KeyValue, key []byte) int { return bytes.Compare(kv.Key, key) })
}

func (s *store) between(first, end []byte) []*mvccpb.KeyValue {
	if len(end) == 0 {
		end = append(slices.Clip(first), 0)
	}
	from, _ := s.find(first)
	to, _ := s.find(end)
	return s.kvs[from:max(from, to)]
}

func (s *store) remove(kvs []*mvccpb.KeyValue, revision int64) {
	for _, kv := range kvs {
		s.write(mvccpb.DELETE, &mvccpb.KeyValue{Key: kv.Key, ModRevision: revision})
	}
}

func (s *store) write(kind mvccpb.Event_EventType, kv *mvccpb.KeyValue) {
	at, exists := s.find(kv.Key)
	s.kvs = slices.Clone(s.kvs)
	switch {
	case kind == mvccpb.DELETE:
		s.kvs = slices.Delete(s.kvs, at, at+1)
	case exists:
		kv.CreateRevision, s.kvs[at] = s.kvs[at].CreateRevision, kv
	default:
		s.kvs = slices.Insert(s.kvs, at, kv)
	}
	s.revision, s.log = kv.ModRevision, append(s.log, &clientv3.Event{Type: kind, Kv: kv})
}
