// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"sync"
	"time"

	"tandem/internal/base/atomicfile"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
)

// Guide has a say in each start of this host's member of etcd. Package forkcontroller is one.
type Guide interface {
	// BeforeStart is called before each attempt to start the member.
	BeforeStart(ctx context.Context, set *local.Settings, first bool) (Start, error)
	// AfterStart gets the outcome of an attempt. If it fails, the member is stopped.
	AfterStart(ctx context.Context, set *local.Settings, how Start, err error) error
	// IsOrdered reports whether the next start is to be Alone or WithoutLog. That start must not wait for other machines.
	IsOrdered() bool
}

// Start is how a member is started.
type Start uint8

// The ways to start.
const (
	Together   Start = iota // with the other members
	Alone                   // as the only voter, with its log
	WithoutLog              // as the only voter, without a log
)

// unguided is the Guide of a host that is founding or joining a cluster.
type unguided struct{}

func (unguided) BeforeStart(context.Context, *local.Settings, bool) (Start, error) {
	return Together, nil
}

func (unguided) AfterStart(_ context.Context, _ *local.Settings, _ Start, err error) error {
	return err
}

func (unguided) IsOrdered() bool { return false }

// ownMember holds the member that was started last. It may still be waiting for a quorum.
type ownMember struct {
	mu     sync.Mutex
	member etcd.Embedded
	since  time.Time
}

func (o *ownMember) latest() (etcd.Embedded, time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.member, o.since
}

// running returns the member, or nil if it has stopped.
func (o *ownMember) running() etcd.Embedded {
	if member, _ := o.latest(); member != nil && member.Failed() == nil {
		return member
	}
	return nil
}

func (o *ownMember) members() []etcd.Member {
	if member, _ := o.latest(); member != nil {
		return member.Members()
	}
	return nil
}

// RunningSince returns when the member was started, or zero if it has stopped.
func (mb *Member) RunningSince() time.Time {
	if member, since := mb.own.latest(); member != nil && member.Failed() == nil {
		return since
	}
	return time.Time{}
}

// Interrupt stops the member, which the daemon then starts again.
func (mb *Member) Interrupt() {
	if member, _ := mb.own.latest(); member != nil {
		member.Interrupt()
	}
}

// serve makes one attempt to start the member.
func (mb *Member) serve(ctx context.Context, set *local.Settings, how Start, guide Guide) (etcd.Embedded, error) {
	mb.noteTrusted()
	cfg := set.ServerConfig(mb.local.State)
	cfg.Alone, cfg.Metered = how == Alone, mb.isMetered()
	cfg.Started = func(member etcd.Embedded) {
		mb.own.mu.Lock()
		mb.own.member, mb.own.since = member, time.Now()
		mb.own.mu.Unlock()
		if guide.IsOrdered() { // that order's Interrupt has come too early
			member.Interrupt()
		}
	}
	switch how {
	case Together:
		cfg.Election = time.Duration(mb.election.Load())
	case WithoutLog: // the new token gives the member a new ID
		cfg.Members, cfg.Joins, cfg.Cluster = set.Name+"="+set.PeerURL(), false, set.Cluster+rand.Text()
	}
	return mb.local.System.Etcd().Serve(ctx, cfg)
}

// WouldFound reports whether this is a server that has lost its log, and would found an empty cluster although it has a copy of the records.
func (mb *Member) WouldFound(set *local.Settings) bool {
	return !set.Witness && !mb.hasLog() && !mb.knowsOthers(set) && mb.Dump() != nil
}

func (mb *Member) hasLog() bool { return etcd.Begun(mb.path(local.EtcdDir)) }

// ForgetOthers makes this host use only its own member, which has become the only voter.
func (mb *Member) ForgetOthers(set *local.Settings) error {
	set.Learn([]string{set.ClientURL()})
	return errors.Join(set.Save(mb.local.State), mb.SetRemoved(false), mb.noteSeats())
}

// ErrOtherCluster says that this host has become a machine of another cluster, so the daemon has to restart.
var ErrOtherCluster = errors.New("this host has moved to the cluster that was recovered from its own")

// SetRemoved notes whether this machine was removed from its cluster. The note survives a reboot, so that a removed machine never
// reports the cluster as down.
func (mb *Member) SetRemoved(removed bool) error {
	if removed && !errors.Is(mb.records.Obstacle(), records.ErrRemoved) {
		mb.local.Log.Warn("this host can't take part in its cluster", "err", records.ErrRemoved)
	}
	mb.records.SetObstacle(nil)
	if removed {
		mb.records.SetObstacle(records.ErrRemoved)
	}
	return mb.keyring.Change(func(s *keyring.State) { s.Out = removed })
}

// DiscardLog atomically removes the data directory of this host's member.
func (mb *Member) DiscardLog() error {
	dir := mb.path(local.EtcdDir)
	if err := os.RemoveAll(dir + ".old"); err != nil {
		return err
	}
	if err := os.Rename(dir, dir+".old"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(atomicfile.SyncDir(mb.local.State), os.RemoveAll(dir+".old"), mb.keyring.Change(func(s *keyring.State) { s.Member = 0 }))
}
