// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/raft/v3"
	"google.golang.org/grpc/status"
)

// get reads some ranges at one revision.
func (c *Client) get(ctx context.Context, gets ...clientv3.Op) (ranges [][]*mvccpb.KeyValue, _ error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := c.transact(ctx, nil, gets, nil)
	if err != nil {
		return nil, err
	}
	for i := range gets {
		ranges = append(ranges, ranged(resp, i).Kvs)
	}
	return ranges, nil
}

// value reads one key, and the revision that wrote it. That is 0 if the key is missing.
func (c *Client) value(ctx context.Context, key string) (_ []byte, revision int64, _ error) {
	ranges, err := c.get(ctx, clientv3.OpGet(key))
	if err != nil || len(ranges[0]) == 0 {
		return nil, 0, err
	}
	return ranges[0][0].Value, ranges[0][0].ModRevision, nil
}

func (c *Client) writeIf(ctx context.Context, when clientv3.Cmp, ops ...clientv3.Op) error {
	return c.writeIfAll(ctx, []clientv3.Cmp{when}, ops...)
}

// writeIfAll returns ErrChanged if a condition is false.
func (c *Client) writeIfAll(ctx context.Context, when []clientv3.Cmp, ops ...clientv3.Op) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := c.transact(ctx, append([]clientv3.Cmp{c.ours()}, when...), ops, nil)
	if err == nil && !resp.Succeeded {
		return ErrChanged
	}
	return err
}

// trim deletes all but the last keys under a prefix. It counts them, so that a wrong clock can't empty a record whose keys are times.
func (c *Client) trim(ctx context.Context, prefix string, kept int) error {
	ranges, err := c.get(ctx, clientv3.OpGet(prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly()))
	if err != nil || len(ranges[0]) <= kept {
		return err
	}
	return c.writeIfAll(ctx, nil, clientv3.OpDelete(prefix, clientv3.WithRange(string(ranges[0][len(ranges[0])-kept].Key))))
}

var errNewLeader = errors.New("etcd has a new leader")

// write commits a transaction even if the leader changes meanwhile. A leader that is handing over drops writes, and reports that
// only to its own clients. So a write is sent again if it is still unanswered when a newer leader already answers reads.
func (c *Client) write(ctx context.Context, commit func(context.Context) (*clientv3.TxnResponse, error)) (*clientv3.TxnResponse, error) {
	for repeated := false; ; {
		try, cancel := context.WithCancelCause(ctx)
		term := c.term.Load()
		late := time.AfterFunc(askAgain, func() {
			if resp, err := c.c.Get(try, identityKey); err == nil && term != 0 && resp.Header.RaftTerm > term {
				c.term.Store(resp.Header.RaftTerm)
				cancel(errNewLeader)
			}
		})
		resp, err := commit(try)
		late.Stop()
		cancel(nil)
		switch {
		case err == nil && repeated && !resp.Succeeded: // The outcome is unknown: the first attempt may have been committed after all.
			return nil, context.DeadlineExceeded
		case err == nil:
			return resp, nil
		case errors.Is(context.Cause(try), errNewLeader):
			repeated = true
		case status.Convert(err).Message() == raft.ErrProposalDropped.Error(): // etcd has no code for it
			time.Sleep(heartbeatMs * time.Millisecond)
		default:
			return nil, err
		}
	}
}
