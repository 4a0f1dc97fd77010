// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"net"
	"net/url"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// Provider runs members of etcd, and connects to them. Package etcdtest has a Provider that runs in memory.
type Provider interface {
	Dial(Config) (*Client, error)
	Serve(context.Context, ServerConfig) (Embedded, error)
	// Listens reports whether a member accepts connections, as it does even while it waits for a quorum.
	Listens(context.Context, Member) bool
}

// Embedded is a member that runs in this process. Server explains its methods.
type Embedded interface {
	ID() uint64
	Members() []Member
	Read(prefix string) (kvs []*mvccpb.KeyValue, revision int64)
	HasLeader() bool
	Leads() bool
	HandOver(ctx context.Context, id uint64) error
	Shrink() error
	Failed() error
	Interrupt()
	Close()
}

// Conn carries requests to a changing set of members.
type Conn interface {
	grpc.ClientConnInterface
	Endpoints() []string
	SetEndpoints(...string)
}

// Real is the Provider of the real etcd.
type Real struct{}

// Dial implements Provider.
func (Real) Dial(cfg Config) (*Client, error) { return Dial(cfg) }

// Serve implements Provider.
func (Real) Serve(ctx context.Context, cfg ServerConfig) (Embedded, error) {
	s, err := Serve(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return s, nil
}

// Listens implements Provider.
func (Real) Listens(ctx context.Context, m Member) bool {
	return slices.ContainsFunc(strings.Split(m.Peer, ","), func(peer string) bool {
		u, err := url.Parse(peer)
		if err != nil {
			return false
		}
		conn, err := (&net.Dialer{Timeout: hearTime}).DialContext(ctx, "tcp", u.Host)
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
}

type realConn struct {
	grpc.ClientConnInterface
	*clientv3.Client
}
