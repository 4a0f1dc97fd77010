// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/storage/schema"
)

// An etcd that is out of space still answers reads and renews leases, so it looks healthy, but no copy could claim a VM.
// Therefore the hosts check for alarms when they poll the members (Hearing.Full), and regularly try a small write (Probe).

// ErrFull means that etcd has raised its alarm for lack of space.
var ErrFull = errors.New("etcd is out of space: it answers reads, but refuses writes")

// Probe tests whether a claim could be written. Like a claim, it passes the quota check and enters the log of all members.
// Its condition is false, so it does not touch their databases, where a write costs many pages.
func (c *Client) Probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	began := time.Now()
	_, err := c.transact(ctx, []clientv3.Cmp{c.ours(), absent(identityKey)}, []clientv3.Op{clientv3.OpPut(root+"probe", c.cfg.Node)}, nil)
	if err == nil {
		c.probes.add(time.Since(began))
	}
	return err
}

// Full reports whether any member has said that etcd is out of space.
func (h *Hearing) Full() bool {
	for _, m := range h.members {
		if m.full {
			return true
		}
	}
	return false
}

func isFull(alarms []string) bool {
	return slices.ContainsFunc(alarms, func(alarm string) bool { return strings.Contains(alarm, pb.AlarmType_NOSPACE.String()) })
}

const (
	// roomTime bounds what MakeRoom does to one member, which does nothing else meanwhile.
	roomTime = time.Minute
	// enoughRoom is the largest fraction of its quota that a member may use for clearing its alarm to make sense.
	enoughRoom = 0.9
)

// ErrCrowded is wrapped by the error of MakeRoom if the data that is in use fills etcd.
var ErrCrowded = errors.New("look for keys that are not tandem's")

// MakeRoom compacts all old revisions, defragments the members, and clears the alarm. Use it only when etcd is out of space,
// because each member stalls for some time. It skips members that are down, and learners, which refuse the request. The hosts
// of those members call Server.Shrink.
func (c *Client) MakeRoom(ctx context.Context, members []Member) error {
	now, err := c.c.Get(ctx, identityKey)
	if err != nil {
		return failed(err)
	}
	if _, err := c.c.Compact(ctx, now.Header.Revision, clientv3.WithCompactPhysical()); err != nil && !errors.Is(err, rpctypes.ErrCompacted) {
		return fmt.Errorf("etcd: compact: %w", err)
	}
	var failures error
	for _, m := range members {
		if err := c.defragment(ctx, m); err != nil {
			failures = errors.Join(failures, fmt.Errorf("etcd: defragment %s: %w", m.Name, err))
		}
	}
	if errors.Is(failures, ErrCrowded) {
		return failures
	}
	_, err = c.c.AlarmDisarm(ctx, &clientv3.AlarmMember{})
	return errors.Join(failures, err)
}

func (c *Client) defragment(ctx context.Context, m Member) error {
	at, _, _ := strings.Cut(m.Client, ",")
	if m.Learner || at == "" || !c.answersAt(ctx, at) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, roomTime)
	defer cancel()
	if _, err := c.c.Defragment(ctx, at); err != nil {
		return err
	}
	status, err := c.c.Status(ctx, at)
	if err == nil && float64(status.DbSize) > enoughRoom*float64(status.DbSizeQuota) {
		err = fmt.Errorf("%d MiB of etcd's quota of %d MiB are in use: %w", status.DbSize>>20, status.DbSizeQuota>>20, ErrCrowded)
	}
	return err
}

func (c *Client) answersAt(ctx context.Context, endpoint string) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := c.c.Status(ctx, endpoint)
	return err == nil
}

// Shrink gives back the space of this member's old revisions if its file nearly fills the quota, and is
// mostly unused. Any member whose file is too large raises the alarm again, a learner too.
func (s *Server) Shrink() error {
	select {
	case <-s.e.Server.StoppingNotify(): // its database may be closed
		return nil
	default:
	}
	b := s.e.Server.Backend()
	if float64(b.Size()) < enoughRoom*float64(s.e.Config().QuotaBackendBytes) {
		return nil
	}
	// The pages that a compaction has freed count as used until the next commit, and an idle member makes none.
	// Creating a bucket that exists changes nothing, but gives it something to commit.
	tx := b.BatchTx()
	tx.LockOutsideApply()
	tx.UnsafeCreateBucket(schema.Meta)
	tx.Unlock()
	b.ForceCommit()
	if b.SizeInUse() > b.Size()/2 {
		return nil
	}
	return s.e.Server.Defragment()
}
