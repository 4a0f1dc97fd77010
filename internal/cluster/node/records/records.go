// SPDX-License-Identifier: Apache-2.0

// Package records is how the parts of the daemon read and change the cluster's records, and add events to them.
package records

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"tandem/client"
	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/fork/splitbrain"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/unique"
	"tandem/internal/cluster/registry"
)

// Records is this host's connection to the cluster's records, and what it has last seen of them.
type Records struct {
	local *local.Host

	set  atomic.Pointer[local.Settings] // nil while this host is in no cluster
	News newsQueue

	// Recorded gets the events that this host has recorded, as long as it has room for them.
	Recorded chan client.VMEvent

	Changed controller.Signal // the view has changed, or can be used again

	complaints sync.Map // the last one about each VM

	mu       sync.Mutex // no other lock is taken while it is held
	client   *etcd.Client
	snap     *registry.Snapshot  // the last view that was confirmed; it outlives the client
	dump     *registry.Snapshot  // the records on this host's drive, or nil
	split    splitbrain.Decision // of the last peer query
	trouble  error               // why this host can't read etcd now
	obstacle error               // why this host can't take part yet
	votes    Votes
	members  []etcd.Member // of the embedded etcd
}

// NewRecords connects a Records to the parts that it uses.
func NewRecords(lh *local.Host) *Records {
	return &Records{Recorded: make(chan client.VMEvent, 1024), local: lh}
}

// Settings returns what this host knows of its cluster, or nil if it is in none.
func (rc *Records) Settings() *local.Settings { return rc.set.Load() }

// SetSettings makes this host a member of a cluster, or of none.
func (rc *Records) SetSettings(set *local.Settings) { rc.set.Store(set) }

// Self is the name of this host in its cluster, or empty if it is in none.
func (rc *Records) Self() string {
	if set := rc.Settings(); set != nil {
		return set.Name
	}
	return ""
}

// Connect makes a client the one that all parts use.
func (rc *Records) Connect(c *etcd.Client) {
	c.Enforce(unique.Rules{})
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.client = c
}

// Disconnect closes that client.
func (rc *Records) Disconnect() {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.client.Close()
	rc.client, rc.votes, rc.members = nil, Votes{}, nil
}

// Client returns the connection to etcd, or nil.
func (rc *Records) Client() *etcd.Client { return locked(rc, &rc.client) }

// Seen returns the view of the records, however old it is, or nil before they were read. Nobody may change it.
func (rc *Records) Seen() *registry.Snapshot {
	if c := rc.Client(); c != nil {
		if s, _ := c.Latest(); s != nil {
			return s
		}
	}
	return locked(rc, &rc.snap)
}

// Trouble returns why this host can't read etcd now, or nil if it can.
func (rc *Records) Trouble() error { return locked(rc, &rc.trouble) }

// Votes returns the voters of etcd, as this host has last heard them.
func (rc *Records) Votes() Votes { return locked(rc, &rc.votes) }

// Members returns the members of the embedded etcd.
func (rc *Records) Members() []etcd.Member { return locked(rc, &rc.members) }

func locked[T any](rc *Records, field *T) T {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return *field
}

// Connected returns the connection to etcd, or why there is none.
func (rc *Records) Connected() (*etcd.Client, error) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return rc.client, rc.whyDisconnected()
}

// whyDisconnected returns why this host has no connection to etcd, if it has none. rc.mu is held.
func (rc *Records) whyDisconnected() error {
	switch {
	case rc.client != nil:
		return nil
	case rc.obstacle != nil:
		return rc.obstacle
	case rc.Settings() != nil:
		return fmt.Errorf("this host's daemon has not reached etcd yet, at %s: try again in a moment; if this persists, tandem status says what to do", strings.Join(rc.Settings().EtcdURLs(), ", "))
	}
	return errors.New("this host is not in a cluster: run tandem cluster init, or tandem cluster join with a token")
}

// Newest is like Seen, but returns empty records instead of nil.
func (rc *Records) Newest() *registry.Snapshot { return cmp.Or(rc.Seen(), &registry.Snapshot{}) }

// Remember notes the dump of the records that this host has on its drive.
func (rc *Records) Remember(s *registry.Snapshot) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.dump = s
}

// Remembered returns the dump of the records, or nil.
func (rc *Records) Remembered() *registry.Snapshot { return locked(rc, &rc.dump) }

// Last is like Newest, but falls back on the records on this host's drive.
func (rc *Records) Last() *registry.Snapshot {
	return cmp.Or(rc.Seen(), rc.Remembered(), &registry.Snapshot{})
}

// SetSplit notes the outcome of a peer query.
func (rc *Records) SetSplit(d splitbrain.Decision) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.split = d
}

// Split returns the outcome of the last peer query.
func (rc *Records) Split() splitbrain.Decision { return locked(rc, &rc.split) }

// ErrRemoved is the obstacle of a machine that the cluster has no record of.
var ErrRemoved = errors.New("this host was removed from the cluster: to join again, run 'tandem cluster leave --yes' and then tandem cluster join")

// Obstacle returns why this host cannot take part in its cluster, or nil.
func (rc *Records) Obstacle() error { return locked(rc, &rc.obstacle) }

// SetObstacle notes why this host cannot take part in its cluster yet.
func (rc *Records) SetObstacle(err error) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.obstacle = err
}

// SetNewest notes a view that etcd has just confirmed.
func (rc *Records) SetNewest(s *registry.Snapshot) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if rc.trouble != nil {
		rc.local.Log.Info("etcd answers again")
		defer rc.Changed.Raise()
	}
	rc.snap, rc.trouble = s, nil
	for vm := range rc.complaints.Range {
		if _, exists := s.VM(vm.(string)); !exists && len(s.Storage[rc.Self()].VMs[vm.(string)].Disks) == 0 {
			rc.complaints.Delete(vm)
		}
	}
}

// SetTrouble notes that this host cannot use etcd now. Its VMs keep running.
func (rc *Records) SetTrouble(err error) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	err = rc.votes.Explain(err)
	if rc.trouble == nil || errors.Is(err, etcd.ErrForgot) != errors.Is(rc.trouble, etcd.ErrForgot) {
		rc.local.Log.Warn("cannot read the cluster's state: no VM is started, moved or given a new backup, and a VM that loses a copy waits", "err", err)
	}
	rc.trouble = err
}
