// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"google.golang.org/grpc"
)

// removalGuard keeps the daemon alive while its member is removed or stops. A member serves for a moment
// after either, and etcd panics if a request then looks the member up or reads its closed database.
type removalGuard struct {
	member atomic.Pointer[etcdserver.EtcdServer]
}

// ended reports whether the member is stopping, or has applied its own removal.
func (g *removalGuard) ended() bool {
	m := g.member.Load()
	if m == nil {
		return false
	}
	select {
	case <-m.StoppingNotify():
		return true
	default:
		return !m.IsMemberExist(m.MemberID())
	}
}

// catch is deferred. It turns the panic of such a member into the answer of a member that has stopped.
func (g *removalGuard) catch(err *error) {
	if g.ended() && recover() != nil {
		*err = rpctypes.ErrGRPCStopped
	}
}

// options put the guard around etcd's own interceptors.
func (g *removalGuard) options() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.UnaryInterceptor(func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (_ any, err error) {
			defer g.catch(&err)
			return handle(ctx, request)
		}),
		grpc.StreamInterceptor(func(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) (err error) {
			defer g.catch(&err)
			return handle(server, stream)
		}),
	}
}
