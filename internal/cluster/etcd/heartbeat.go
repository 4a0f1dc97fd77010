// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/internal/cluster/registry"
)

// Heartbeat is a node's lease, and the Alive record that ends with it. One goroutine may call Renew while another calls Save.
type Heartbeat struct {
	c    *Client
	node string

	mu       sync.Mutex
	lease    clientv3.LeaseID
	revision int64 // in which the record was last saved under that lease; 0 if it was not
}

// leaseTime is the silence after which a host counts as down, in seconds.
const leaseTime = 5

func aliveKey(node string) string { return root + "alive/" + node }

// Heartbeat returns the heartbeat of a node.
func (c *Client) Heartbeat(node string) *Heartbeat { return &Heartbeat{c: c, node: node} }

// Revision returns the revision of the record, or 0 if etcd lacks it.
func (h *Heartbeat) Revision() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.revision
}

// IsStored reports whether etcd has the record that was last saved. It may not, for example after a restore.
func (h *Heartbeat) IsStored() bool {
	revision, v := h.Revision(), &h.c.view
	v.mu.Lock()
	defer v.mu.Unlock()
	behind := v.revision < revision && revision <= v.seen
	return revision != 0 && (behind || v.kvs[aliveKey(h.node)].GetModRevision() == revision)
}

func (h *Heartbeat) currentLease() clientv3.LeaseID {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.lease
}

// note replaces the lease was, unless another goroutine has already replaced it.
func (h *Heartbeat) note(was, lease clientv3.LeaseID, revision int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.lease == was {
		h.lease, h.revision = lease, revision
	}
}

// Renew extends the lease, and must be called about every second. It causes no write to any drive.
func (h *Heartbeat) Renew(ctx context.Context) error {
	lease := h.currentLease()
	if lease == 0 {
		return nil
	}
	// Any other member would pass the request on to the leader, with a TLS handshake each time.
	if leader := h.c.leader.Load(); leader != nil && leader.renew(ctx, lease, requestTimeout/4) == nil {
		return nil
	}
	switch err := h.c.renew(ctx, lease, requestTimeout); {
	case errors.Is(err, rpctypes.ErrLeaseNotFound):
		h.note(lease, 0, 0)
	case err != nil:
		return failed(err)
	}
	return nil
}

func (c *Client) renew(ctx context.Context, lease clientv3.LeaseID, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, err := c.c.KeepAliveOnce(ctx, lease)
	return err
}

// Save writes the record, under a new lease if there is none.
func (h *Heartbeat) Save(ctx context.Context, a registry.Alive) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	lease := h.currentLease()
	if lease == 0 {
		if _, _, err := h.c.read(ctx, nil); err != nil { // it may have been restored meanwhile
			return err
		}
		granted, err := h.c.c.Grant(ctx, leaseTime)
		if err != nil {
			return failed(err)
		}
		lease = granted.ID
		h.note(0, lease, 0)
	}
	h.note(lease, lease, 0) // The revision is unknown from here on, because a write without an answer may have been stored.
	resp, err := h.c.transact(ctx, []clientv3.Cmp{h.c.ours()}, []clientv3.Op{clientv3.OpPut(aliveKey(h.node), encode(a), clientv3.WithLease(lease))}, nil)
	if err == nil {
		h.note(lease, lease, resp.Header.Revision)
	}
	return err
}
