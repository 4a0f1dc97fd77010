// SPDX-License-Identifier: Apache-2.0

package etcdtest

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
)

type watcher struct {
	clientv3.Watcher // the other requests panic
	c                *conn
}

func (watcher) Close() error { return nil }

// Watch delivers the keys with a prefix. Like the real one, it does not notice a restore. It ends if it needs a revision
// that was compacted, and if its member has no leader.
func (w watcher) Watch(ctx context.Context, prefix string, options ...clientv3.OpOption) clientv3.WatchChan {
	out, s, next := make(chan clientv3.WatchResponse), w.c.s, clientv3.OpGet(prefix, options...).Rev()
	go func() {
		defer close(out)
		m, err := w.c.pick(ctx, (*member).serves)
		for err == nil {
			var r clientv3.WatchResponse
			err = s.await(ctx, w.c.life, func() bool {
				next = cmp.Or(next, m.has.revision+1)
				switch {
				case !m.follows() || !s.reaches(w.c.host, m.host):
					r.Canceled = true
				case next <= m.has.compacted:
					r.Canceled, r.CompactRevision = true, m.has.compacted+1
				case !s.Deaf.Load():
					r.Header, r.Events = m.group.header(), m.has.since(next, prefix)
					next = max(next, m.has.revision+1)
				}
				return r.Canceled || len(r.Events) > 0
			})
			if err == nil {
				out <- r
				err = r.Err()
			}
		}
	}()
	return out
}

func (s *store) since(revision int64, prefix string) []*clientv3.Event {
	at, _ := slices.BinarySearchFunc(s.log, revision, func(e *clientv3.Event, r int64) int { return cmp.Compare(e.Kv.ModRevision, r) })
	return slices.DeleteFunc(slices.Clone(s.log[at:]), func(e *clientv3.Event) bool { return !bytes.HasPrefix(e.Kv.Key, []byte(prefix)) })
}
