// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"sync"
	"time"

	"tandem/internal/cluster"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
)

// session is what the controllers of the voters and the certificates remember during one connection to etcd.
type session struct {
	ctx    context.Context // ends with the connection
	client *etcd.Client
	set    *local.Settings

	trusts    string // the digest of the CAs with which this host's member was started
	settledIn int64  // the last revision at which the certificates needed no work
	settledAt time.Time

	mu         sync.Mutex // is held for a pass over the voters
	hearing    *etcd.Hearing
	members    []etcd.Member
	allHeard   bool      // all members were heard in the last pass
	failed     time.Time // when a request to etcd last failed
	dependents cluster.Dependents
	bench      bench
	prober     prober
}

func (mb *Member) newSession(ctx context.Context, c *etcd.Client, set *local.Settings, trusts string) *session {
	s := &session{ctx: ctx, client: c, set: set, trusts: trusts, hearing: c.Hearing(), dependents: loadDependents(mb.local.State), bench: bench{silent: map[uint64]time.Time{}}}
	context.AfterFunc(ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.hearing.Close()
	})
	return s
}
