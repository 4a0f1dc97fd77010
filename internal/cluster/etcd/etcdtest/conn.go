// SPDX-License-Identifier: Apache-2.0

package etcdtest

import (
	"cmp"
	"context"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"tandem/internal/cluster/etcd"
)

// conn is a client's connection. It implements etcd.Conn.
type conn struct {
	process
	grpc.ClientConnInterface          // no stream is used
	endpoints                []string // guarded by s.mu
	creds                    credentials
	turn                     int
}

// Dial implements etcd.Provider.
func (p process) Dial(cfg etcd.Config) (*etcd.Client, error) {
	c := clientv3.NewCtxClient(p.life)
	k := &conn{process: process{p.s, c.Ctx(), p.host}, endpoints: cfg.Endpoints, creds: credentialsOf(cfg.CA, cfg.Cert)}
	c.KV, c.Lease, c.Watcher = clientv3.NewKVFromKVClient(pb.NewKVClient(k), nil), leases{c: k}, watcher{c: k}
	c.Cluster = clientv3.NewClusterFromClusterClient(pb.NewClusterClient(k), nil)
	c.Maintenance = clientv3.NewMaintenanceFromMaintenanceClient(pb.NewMaintenanceClient(k), nil)
	return etcd.Over(p, c, k, cfg), nil
}

func (c *conn) Endpoints() []string { return locked(c.s, func() []string { return c.endpoints }) }

func (c *conn) SetEndpoints(list ...string) {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	c.endpoints = list
	c.s.changed.Raise()
}

// pick waits for a reachable member for which fits is true. It chooses among several in round-robin order.
func (c *conn) pick(ctx context.Context, fits func(*member) bool) (picked *member, _ error) {
	if c.s.Down.Load() {
		return nil, context.DeadlineExceeded
	}
	err := c.s.await(ctx, c.life, func() bool {
		for range c.endpoints {
			c.turn++
			picked = c.s.memberAt(c.endpoints[c.turn%len(c.endpoints)])
			reachable := picked != nil && c.s.reaches(c.host, picked.host) && c.s.handshake(c.creds, picked.creds)
			if reachable && fits(picked) {
				return true
			}
		}
		return false
	})
	return picked, err
}

func (m *member) serves() bool { return m.runs() && m.votes() }

// ask has a voter do something once it has a leader. If isWrite is set, the request may outlive its caller.
func (c *conn) ask(ctx context.Context, isWrite bool, do func(*member) error) error {
	m, err := c.pick(ctx, (*member).serves)
	if err != nil {
		return err
	}
	lost := isWrite && locked(c.s, func() bool { return m.dropsOrDelays(do) })
	unanswered := c.s.await(ctx, c.life, func() bool {
		switch {
		case !c.s.reaches(c.host, m.host):
			return false
		case !m.runs():
			err = errRefused
		case lost || !m.follows():
			return false
		default:
			err = do(m)
		}
		return true
	})
	return cmp.Or(unanswered, err)
}

// dropsOrDelays reports whether a write gets no answer. The write may still be applied later.
func (m *member) dropsOrDelays(write func(*member) error) (lost bool) {
	lost = m.s.Drops.Load() > 0
	if lost {
		m.s.Drops.Add(-1)
		m.group.term++
	}
	if m.s.late == nil || !lost && m.follows() {
		return lost
	}
	delay := m.s.late()
	if delay > 0 {
		m.s.after(delay, func() {
			if m.follows() {
				_ = write(m) // nobody waits for the answer
			}
		})
	}
	return lost || delay > 0
}

var errRefused = status.Error(codes.Unavailable, "connection refused")

// Invoke implements grpc.ClientConnInterface.
func (c *conn) Invoke(ctx context.Context, _ string, request, reply any, _ ...grpc.CallOption) error {
	isWrite := false
	switch q := request.(type) {
	case *pb.StatusRequest, *healthpb.HealthCheckRequest: // these need no leader
		m, err := c.pick(ctx, func(*member) bool { return true })
		if err != nil {
			return err
		}
		return locked(c.s, func() error { return m.describe(reply) })
	case *pb.TxnRequest:
		c.s.Requests.Add(1)
		if len(q.Success) > 20 {
			c.s.Scans.Add(1)
		}
		isWrite = slices.ContainsFunc(q.Success, func(op *pb.RequestOp) bool { return op.GetRequestRange() == nil })
	}
	return c.ask(ctx, isWrite, func(m *member) error { return m.answer(request, reply) })
}

func (m *member) describe(reply any) error {
	if !m.runs() {
		return errRefused
	}
	if r, is := reply.(*pb.StatusResponse); is {
		r.RaftIndex, r.RaftAppliedIndex = uint64(m.has.revision), uint64(m.has.revision)
		if m.follows() {
			r.Leader = m.group.leader.id
		}
	}
	return nil
}

func (m *member) answer(request, reply any) (err error) {
	g := m.group
	switch q := request.(type) {
	case *pb.TxnRequest:
		r := reply.(*pb.TxnResponse)
		r.Succeeded, r.Responses, err = g.transact(q)
		r.Header = g.header()
	case *pb.RangeRequest:
		r := reply.(*pb.RangeResponse)
		r.Kvs, r.Count = g.read(q)
		r.Header = g.header()
	case *pb.DeleteRangeRequest:
		g.remove(g.between(q.Key, q.RangeEnd), g.revision+1)
	case *pb.MemberListRequest:
		r := reply.(*pb.MemberListResponse)
		for _, e := range g.roster {
			r.Members = append(r.Members, &pb.Member{ID: e.ID, Name: e.Name, PeerURLs: []string{e.Peer}, ClientURLs: strings.Fields(e.Client), IsLearner: e.Learner})
		}
	case *pb.MemberAddRequest:
		g.roster = append(slices.Clip(g.roster), etcd.Member{ID: m.s.newID(), Peer: q.PeerURLs[0], Learner: q.IsLearner})
	case *pb.MemberPromoteRequest:
		g.edit(q.ID, func(e *etcd.Member) { e.Learner = false })
	case *pb.MemberRemoveRequest:
		g.dismiss(q.ID)
	case *pb.MoveLeaderRequest:
		err = m.handOver(q.TargetID)
	default:
		err = status.Errorf(codes.Unimplemented, "package etcdtest does not know a %T", q)
	}
	if g.revision != m.has.revision || !slices.Equal(g.roster, m.has.roster) {
		// Etcd answers once it has applied a change, even one that costs the quorum (EtcdServer.configure).
		m.has, g.leader.has = g.state, g.state
		m.s.settle()
	}
	return err
}

func (g *group) header() *pb.ResponseHeader {
	return &pb.ResponseHeader{Revision: g.revision, RaftTerm: g.term}
}
