// SPDX-License-Identifier: Apache-2.0

package records

import (
	"context"
	"time"

	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
)

// Watch keeps the view of a client current, and wakes those who wait for it, until ctx ends.
func (rc *Records) Watch(ctx context.Context, c *etcd.Client) {
	changed := func() {
		rc.local.Kick()
		rc.Changed.Raise()
	}
	changed()
	c.Watch(ctx, changed)
}

// View returns the records as etcd.Client.View does.
func (rc *Records) View(ctx context.Context) (*etcd.Client, *registry.Snapshot, error) {
	c, err := rc.Connected()
	if err != nil {
		return nil, nil, err
	}
	s, err := c.View(ctx)
	return c, s, err
}

// Await calls done with the current records, and again after each change, until it returns true or ctx ends. It also
// calls it every second, for what depends on the time. It waits through an outage of etcd. done must not change the records.
func (rc *Records) Await(ctx context.Context, done func(*registry.Snapshot) bool) error {
	changed, stop := controller.Listen(&rc.Changed)
	defer stop()
	read := (*etcd.Client).Current // until one read has succeeded
	for {
		if c := rc.Client(); c != nil {
			if s, err := read(c, ctx); err == nil {
				if done(s) {
					return nil
				}
				read = (*etcd.Client).View
			}
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-changed:
		case <-controller.Next(time.Second):
		}
	}
}

// AwaitFor is Await with a time limit. It reports whether done has returned true.
func (rc *Records) AwaitFor(ctx context.Context, limit time.Duration, done func(*registry.Snapshot) bool) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return rc.Await(ctx, done) == nil
}

// AwaitChange waits until the records are newer than some that were read, for a second at most.
func (rc *Records) AwaitChange(ctx context.Context, read *registry.Snapshot) {
	rc.AwaitFor(ctx, time.Second, func(s *registry.Snapshot) bool { return s.Revision > read.Revision })
}
