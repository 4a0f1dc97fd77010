// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"bytes"
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/singleflight"

	"tandem/internal/base/async"
	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/registry"
)

// # Why is the view of the records confirmed by reads, although it has a watch?
//
// A watch that hangs looks like a cluster in which nothing changes, and etcd's client resumes one across a restore
// without a word. Reading one key gives etcd's revision, so one rule covers a lost quorum, a compaction and a restore:
// a view at any other revision is read again.

// view is a client's copy of the records. A watch keeps it current, but is not trusted to. The view counts only after a
// linearizable read of one key has shown that etcd is at no later revision. In any other case, such as a watch that hangs,
// a compaction or a restored etcd, all records are read again.
type view struct {
	confirming singleflight.Group
	advanced   controller.Signal // the watch has brought a revision

	mu        sync.Mutex
	kvs       map[string]*mvccpb.KeyValue // as they were at revision; nil before the first read
	revision  int64
	changed   int64                     // the revision at which kvs last changed
	notable   int64                     // the last revision that may have changed more than the write counters of disks
	seen      int64                     // the highest revision in any answer from etcd, including answers to this client's writes
	confirmed time.Time                 // when the last successful read was sent; zero after a failure
	loaded    time.Time                 // when all records were last read; zero after a failure
	fresh     map[string]registry.Fresh // by host
	decoded   *registry.Snapshot        // nil after a change
	decoder   decoder
	notify    func() // nil without a watch
	rewatch   context.CancelFunc
}

const (
	// confirmedFor is how long one confirmation serves View.
	confirmedFor = 500 * time.Millisecond
	// reloadEvery repairs a view whose etcd was restored, and had passed the view's revision again before the next read.
	reloadEvery = time.Minute
	watchTime   = 20 * time.Millisecond
)

var viewed = slices.Concat(prefixes, []string{"cluster", "outages", "notifications"})

// Current returns the records as a linearizable read would. They are shared, so a caller that saves one uses Snapshot.Clone.
func (c *Client) Current(ctx context.Context) (*registry.Snapshot, error) {
	if err := c.confirm(ctx); err != nil {
		return nil, err
	}
	return c.Latest()
}

// View is like Current, but may lack what other clients have written in the last half second.
func (c *Client) View(ctx context.Context) (*registry.Snapshot, error) {
	if err := c.confirmIfStale(ctx); err != nil {
		return nil, err
	}
	return c.Latest()
}

// Latest returns the view however old it is, or nil if it was never read.
func (c *Client) Latest() (*registry.Snapshot, error) {
	c.view.mu.Lock()
	defer c.view.mu.Unlock()
	return c.view.snapshot()
}

// snapshot is called with v.mu held.
func (v *view) snapshot() (_ *registry.Snapshot, err error) {
	if v.decoded == nil && v.kvs != nil {
		if v.decoded, err = v.decoder.decode(v.kvs, v.changed); err == nil {
			v.refresh(v.decoded)
		}
	}
	return v.decoded, err
}

func (c *Client) confirmIfStale(ctx context.Context) error {
	v := &c.view
	v.mu.Lock()
	needed, watched := v.seen, v.notify != nil
	v.mu.Unlock()
	if watched && !v.covers(needed, confirmedFor) {
		if _, err, _ := v.confirming.Do("", func() (any, error) { return nil, c.confirm(context.WithoutCancel(ctx)) }); err != nil {
			return err
		}
	}
	if watched && v.covers(needed, 2*requestTimeout) { // a shared read may have begun before the caller's last write
		return nil
	}
	return c.confirm(ctx)
}

func (v *view) covers(revision int64, age time.Duration) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.revision >= revision && time.Since(v.confirmed) < age
}

// confirm brings the view up to etcd's present revision.
func (c *Client) confirm(ctx context.Context) error {
	v, began := &c.view, time.Now()
	v.mu.Lock()
	before, whole := max(v.revision, v.seen), began.Sub(v.loaded) >= reloadEvery || v.notify == nil
	v.mu.Unlock()
	for {
		var wanted []string
		if whole {
			wanted = viewed
		}
		kvs, revision, err := c.read(ctx, wanted)
		if !whole {
			v.awaitWatch(revision)
		}
		v.mu.Lock()
		restored := revision < before || !sameRecord(kvs[identityKey], v.kvs[identityKey])
		done := err != nil || whole || !restored && v.revision >= revision
		switch {
		case err != nil:
			v.confirmed, v.loaded = time.Time{}, time.Time{}
		case whole:
			v.confirmed, v.loaded = began, began
			v.replace(kvs, revision, restored)
		case done:
			v.confirmed = began
		}
		v.mu.Unlock()
		if done {
			return err
		}
		whole = true
	}
}

// awaitWatch gives the watch a moment to bring a revision, because its events often follow the answer to a write.
func (v *view) awaitWatch(revision int64) {
	if v.covers(revision, math.MaxInt64) {
		return
	}
	advanced, stop := controller.Listen(&v.advanced)
	defer stop()
	for late := time.After(watchTime); !v.covers(revision, math.MaxInt64); {
		select {
		case <-advanced:
		case <-late:
			return
		}
	}
}

func sameRecord(a, b *mvccpb.KeyValue) bool {
	return a.GetModRevision() == b.GetModRevision() && bytes.Equal(a.GetValue(), b.GetValue())
}

// replace installs a complete read of the records, unless the watch has brought later ones meanwhile. v.mu is held.
func (v *view) replace(kvs map[string]*mvccpb.KeyValue, revision int64, restored bool) {
	if restored {
		v.seen = revision
		if v.rewatch != nil {
			v.rewatch()
		}
	} else if revision < v.revision {
		return
	}
	if restored || revision > v.revision {
		v.notable = revision
	}
	v.revision = revision
	if restored || !maps.EqualFunc(kvs, v.kvs, sameRecord) {
		v.kvs, v.changed, v.decoded = kvs, revision, nil
		if v.notify != nil {
			v.notify()
		}
	}
}

// saw notes the revision of an answer.
func (v *view) saw(revision int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.seen = max(v.seen, revision)
}

// Watch keeps the view current from its first read until ctx ends. It calls changed, which must neither block nor use the
// client, after a change of a record or of a snapshot's mark.
func (c *Client) Watch(ctx context.Context, changed func()) {
	v := &c.view
	for ctx.Err() == nil {
		watch, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
		v.mu.Lock()
		from := v.revision
		v.notify, v.rewatch = changed, cancel
		v.mu.Unlock()
		if from > 0 {
			for resp := range c.c.Watch(watch, root, clientv3.WithPrefix(), clientv3.WithRev(from+1)) {
				v.apply(watch, resp.Events)
			}
		}
		async.Sleep(watch, time.Second)
		cancel()
	}
}

// apply updates the view from the events of the watch, which always cover whole revisions.
func (v *view) apply(watch context.Context, events []*clientv3.Event) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if watch.Err() != nil { // they may be from before a restore
		return
	}
	defer v.advanced.Raise()
	had := v.revision
	for _, e := range events {
		key, revision := string(e.Kv.Key), e.Kv.ModRevision
		v.revision = max(v.revision, revision)
		if !strings.HasPrefix(key, progressKey) {
			v.notable = max(v.notable, revision)
		}
		switch {
		case strings.HasPrefix(key, marksKey):
			v.notify()
		case revision > had && isUnder(key, viewed):
			v.kvs[key] = e.Kv
			if e.Type == mvccpb.DELETE {
				delete(v.kvs, key)
			}
			v.changed, v.decoded = revision, nil
			v.notify()
		}
	}
}

// Refresh puts a host's newest times and counters into all later snapshots, for as long as its Alive record stays the same.
func (c *Client) Refresh(host string, f registry.Fresh) {
	v := &c.view
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.fresh, func(host string, _ registry.Fresh) bool { return v.kvs[aliveKey(host)] == nil })
	v.fresh[host] = f
	if v.decoded != nil {
		v.decoded = new(*v.decoded)
		v.decoded.Alive = maps.Clone(v.decoded.Alive)
		v.refresh(v.decoded)
	}
}

// refresh is called with v.mu held.
func (v *view) refresh(s *registry.Snapshot) {
	for host, f := range v.fresh {
		if revision, up := s.Mods[aliveKey(host)]; up && revision == f.Revision && s.Alive[host].Boot == f.Alive.Boot {
			s.Alive[host] = f.Alive
		}
	}
}
