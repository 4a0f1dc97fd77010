// SPDX-License-Identifier: Apache-2.0

package etcdtest

import (
	"cmp"
	"context"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/internal/cluster/controller"
)

type watcher struct {
	clientv3.Watcher
	s *Server
}

// Watch delivers all keys. Like the real one, it does not notice a restore, and ends if it needs a revision that was compacted.
func (w watcher) Watch(ctx context.Context, key string, options ...clientv3.OpOption) clientv3.WatchChan {
	out := make(chan clientv3.WatchResponse)
	go func() {
		defer close(out)
		written, stop := controller.Listen(&w.s.written)
		defer stop()
		for next := clientv3.OpGet(key, options...).Rev(); ctx.Err() == nil; {
			events, kept := w.s.since(next)
			if !kept {
				return
			}
			if len(events) > 0 && !w.s.Deaf.Load() {
				next = events[len(events)-1].Kv.ModRevision + 1
				out <- clientv3.WatchResponse{Events: events}
			}
			select {
			case <-ctx.Done():
			case <-written:
			}
		}
	}()
	return out
}

func (s *Server) since(revision int64) (_ []*clientv3.Event, kept bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, _ := slices.BinarySearchFunc(s.log, revision, func(e *clientv3.Event, r int64) int { return cmp.Compare(e.Kv.ModRevision, r) })
	return s.log[at:], revision > s.compacted
}
