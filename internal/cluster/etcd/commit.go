// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"errors"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/raft/v3"
	"google.golang.org/grpc/status"
)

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
