// SPDX-License-Identifier: Apache-2.0

// Package presence tells the cluster that this server is up, and what it sees.
//
// The lease says that the server is up, and its Alive record is written when a fact in the record changes. The times and counters
// in that record change constantly, so the other daemons fetch them from this daemon (follow.go). While some machine does not
// fetch them, because it can't reach this daemon, they are written to etcd too.
package presence

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

const (
	// holdTime is how long a request waits for a change. It is less than the time that the server gives a request.
	holdTime = 9 * time.Second
	// askTime is how long after its request a machine still counts as following.
	askTime = holdTime + 3*time.Second
)

// Announcer keeps this server's lease and its Alive record.
type Announcer struct {
	records *records.Records
	changed controller.Signal // newest has changed

	saved registry.Alive // only Announce uses it

	mu       sync.Mutex
	client   *etcd.Client // that beat belongs to
	beat     *etcd.Heartbeat
	newest   registry.Fresh
	asked    map[string]time.Time // by machine
	renewErr error
	saveErr  error
}

// NewAnnouncer connects an Announcer to the records.
func NewAnnouncer(rc *records.Records) *Announcer {
	return &Announcer{records: rc, asked: map[string]time.Time{}}
}

// State reports whether this server has tried to announce itself through a client, and returns the error if that has failed. It
// leaves out the error of a full etcd, because the controller of the voters reports that.
func (an *Announcer) State(c *etcd.Client) (tried bool, _ error) {
	an.mu.Lock()
	defer an.mu.Unlock()
	if err := cmp.Or(an.renewErr, an.saveErr); an.client == c && !errors.Is(err, etcd.ErrFull) {
		return true, err
	}
	return an.client == c, nil
}

func (an *Announcer) beatOf(c *etcd.Client) *etcd.Heartbeat {
	an.mu.Lock()
	defer an.mu.Unlock()
	if an.client != c {
		return c.Heartbeat(an.records.Self())
	}
	return an.beat
}

// Renew renews the lease.
func (an *Announcer) Renew(ctx context.Context, c *etcd.Client) {
	err := an.beatOf(c).Renew(ctx)
	an.mu.Lock()
	defer an.mu.Unlock()
	an.renewErr = err
}

// Announce makes a record known, by the cheapest way that reaches all machines.
func (an *Announcer) Announce(ctx context.Context, c *etcd.Client, a registry.Alive) {
	beat := an.beatOf(c)
	var err error
	if !beat.IsStored() || an.mustStore(a) {
		an.saved, err = a, beat.Save(ctx, a)
	}
	an.mu.Lock()
	defer an.mu.Unlock()
	an.client, an.beat, an.saveErr = c, beat, err
	if err != nil || an.newest.Revision == beat.Revision() && reflect.DeepEqual(a, an.newest.Alive) {
		return
	}
	an.newest = registry.Fresh{Revision: beat.Revision(), Serial: an.newest.Serial + 1, Alive: a}
	c.Refresh(an.records.Self(), an.newest)
	an.records.Changed.Raise()
	an.changed.Raise()
}

// mustStore reports whether a record has changed in a way that some machine can learn only from etcd.
func (an *Announcer) mustStore(a registry.Alive) bool {
	if reflect.DeepEqual(a, an.saved) {
		return false
	}
	return !an.allFollow() || !reflect.DeepEqual(a.Timeless(), an.saved.Timeless())
}

// allFollow reports whether all other machines fetch this server's times. A machine that is down does not, so it finds them in
// etcd when it returns.
func (an *Announcer) allFollow() bool {
	s := an.records.Newest()
	an.mu.Lock()
	defer an.mu.Unlock()
	maps.DeleteFunc(an.asked, func(_ string, at time.Time) bool { return time.Since(at) > askTime })
	return !slices.ContainsFunc(s.Nodes, func(h client.Node) bool {
		return h.Name != an.records.Self() && h.Dead == "" && an.asked[h.Name].IsZero()
	})
}

// Next returns this server's record to a machine as soon as its serial number differs from has, or after holdTime.
func (an *Announcer) Next(ctx context.Context, machine string, has int64) registry.Fresh {
	ctx, cancel := context.WithTimeout(ctx, holdTime)
	defer cancel()
	changed, stop := controller.Listen(&an.changed)
	defer stop()
	an.mu.Lock()
	defer an.mu.Unlock()
	an.asked[machine] = time.Now()
	if an.newest.Serial == has {
		an.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-changed:
		}
		an.mu.Lock()
	}
	return an.newest
}
