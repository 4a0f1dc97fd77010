// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"slices"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// # Why does each host have a fence key in etcd?
//
// A write that got no answer may be applied seconds later. A condition on each record would not stop a late write from
// creating a record again that was deleted meanwhile, and every new record would have to remember it. One condition in
// one place covers them all, and costs a further key only after a failure.

// fence keeps a host's writes in order. A write that got no answer may still be in flight, and must not replace a later one.
//
// The rule: each write requires that the host's fence key is unchanged, and the first write after an unanswered one changes that
// key. So the unanswered write is either applied before the new one, or fails its comparison. A client's first write changes the
// key too, because an earlier daemon may have left writes in flight.
type fence struct {
	revision   atomic.Int64 // the last known revision of the fence key
	unanswered atomic.Int64 // the number of writes that got no answer
	shutOut    atomic.Int64 // the value of unanswered+1 when the key was last changed; 0 before the first write
}

const fencesKey = root + "fences/"

// commitFenced sends a transaction that writes. Its answer may have one more entry than the caller has asked for.
func (c *Client) commitFenced(ctx context.Context, when []clientv3.Cmp, then, otherwise []clientv3.Op) (*clientv3.TxnResponse, error) {
	f, key := c.fence, fencesKey+c.cfg.Node
	for {
		due, ops := f.unanswered.Load()+1, then
		moves, known := f.shutOut.Load() != due, f.revision.Load()
		if moves {
			ops = append(slices.Clip(then), clientv3.OpPut(key, ""))
		}
		resp, err := c.c.Txn(ctx).If(append(slices.Clip(when), unchanged(key, known))...).Then(ops...).Else(append(slices.Clip(otherwise), clientv3.OpGet(key))...).Commit()
		if err != nil {
			f.unanswered.Add(1)
			return nil, err
		}
		if resp.Succeeded {
			if moves {
				f.revision.Store(resp.Header.Revision)
				f.shutOut.Store(due)
			}
			return resp, nil
		}
		var current int64
		for _, kv := range resp.Responses[len(otherwise)].GetResponseRange().GetKvs() {
			current = kv.ModRevision
		}
		if current == known { // one of the caller's conditions is false
			return resp, nil
		}
		f.revision.Store(current)
	}
}
