// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/internal/cluster/registry"
)

// An etcd out of space answers reads and keeps leases: that no claim could be entered is seen all the
// same, by its alarm and by a write. Room is made by forgetting, unless what is there is too much.
func TestFull(t *testing.T) {
	p := serve(t)
	p.srv.Close()
	p.cfg.Quota = 16 << 20
	p.start(t)
	c := found(t, p)
	ctx := t.Context()
	h := c.Heartbeat("n1")
	if err := errors.Join(h.Save(ctx, registry.Alive{}), c.Probe(ctx)); err != nil {
		t.Fatal(err)
	}
	members, err := c.Members(ctx)
	if err != nil {
		t.Fatal(err)
	}
	alarm := func() bool {
		heard := c.Hearing()
		defer heard.Close()
		heard.Ask(ctx, members)
		return heard.Full()
	}
	if alarm() {
		t.Error("an alarm from the beginning")
	}
	fill := func(key string) {
		t.Helper()
		for range 100 {
			if _, err := c.c.Put(ctx, key, strings.Repeat("x", 1<<19)); err != nil {
				return
			}
			_ = h.Renew(ctx) // on a busy host the lease would run out, and a full etcd grants no new one
		}
		t.Fatal("it is never full")
	}
	fill("/other")
	if _, err := c.Load(ctx); err != nil {
		t.Errorf("a read: %v", err)
	}
	if err := h.Renew(ctx); err != nil {
		t.Errorf("a lease: %v", err)
	}
	if err := c.Probe(ctx); !errors.Is(err, ErrFull) || !alarm() {
		t.Errorf("a write: %v; alarm %v", err, alarm())
	}
	if err := errors.Join(c.MakeRoom(ctx, members), c.Probe(ctx)); err != nil || alarm() {
		t.Errorf("room for old revisions only: %v; alarm %v", err, alarm())
	}
	for i := 0; err == nil && i < 1000; err = c.MakeRoom(ctx, members) { // free pages count too, so room may be found once more
		for ; c.Probe(ctx) == nil; i++ {
			_, _ = c.c.Put(ctx, fmt.Sprint("/others/", i), strings.Repeat("x", 1<<19))
		}
	}
	if !errors.Is(err, ErrCrowded) {
		t.Errorf("all of it is in use: %v", err)
	}
	if _, err := c.c.Delete(ctx, "/others/", clientv3.WithPrefix()); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(c.MakeRoom(ctx, members), c.Probe(ctx)); err != nil {
		t.Errorf("after what filled it is gone: %v", err)
	}
}

// A full etcd takes writes again although one voter is down and another member is a learner.
func TestFullWithAbsentMembers(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	voters, _ := trio(t, Real{})
	var restarted sync.WaitGroup
	for _, p := range voters {
		p.srv.Close()
		p.cfg.Quota = 16 << 20
		restarted.Go(func() { p.start(t) })
	}
	restarted.Wait()
	c := found(t, voters[0])
	spare := &place{dir: voters[0].dir, cfg: voters[0].cfg}
	spare.cfg.Name, spare.cfg.Dir, spare.cfg.Client, spare.cfg.Peer, spare.cfg.Joins = "n4", spare.file("n4"), freePort(t), freePort(t), true
	var err error
	if spare.cfg.Members, err = c.AddMember(ctx, spare.cfg.Name, spare.cfg.Peer); err != nil {
		t.Fatal(err)
	}
	spare.start(t)
	for _, p := range []*place{voters[0], voters[1], spare} {
		defer p.srv.Close()
	}
	members, err := c.Members(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for !errors.Is(c.Probe(ctx), ErrFull) {
		_, _ = c.c.Put(ctx, "/other", strings.Repeat("x", 1<<19))
	}
	voters[2].srv.Close()
	learner := spare.srv.(*Server).e.Server.Backend()
	for end := time.Now().Add(2 * time.Minute); ; time.Sleep(100 * time.Millisecond) { // the lost voter may have been the leader
		err := errors.Join(c.MakeRoom(ctx, members), spare.srv.Shrink(), c.Probe(ctx))
		if err == nil && learner.Size() < spare.cfg.Quota*9/10 {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%v; the learner's file has %d bytes", err, learner.Size())
		}
	}
}

// A member gives back the space of old revisions although nothing is written after their compaction.
func TestShrinkWhenIdle(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	p := serve(t)
	p.srv.Close()
	p.cfg.Quota = 16 << 20
	p.start(t)
	c := found(t, p)
	db := p.srv.(*Server).e.Server.Backend()
	var last int64
	for ; db.Size() < p.cfg.Quota*9/10; db.ForceCommit() {
		put, err := c.c.Put(ctx, "/other", strings.Repeat("x", 1<<18))
		if err != nil {
			t.Fatal(err)
		}
		last = put.Header.Revision
	}
	if _, err := c.c.Compact(ctx, last, clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
	for range 10 { // a read that is under way keeps its pages
		if err := p.srv.Shrink(); err != nil {
			t.Fatal(err)
		}
	}
	if db.Size() > p.cfg.Quota/2 {
		t.Errorf("the file has %d bytes, and %d count as used", db.Size(), db.SizeInUse())
	}
}
