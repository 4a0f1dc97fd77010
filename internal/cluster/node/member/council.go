// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"time"

	"tandem/internal/cluster"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// The embedded etcd has three voters, or five of five members that are heard. Others are
// spares: learners, which have the data and no vote. The node that has etcd's leader
// looks after that, and passes the leadership on to a host that VMs depend on less: when
// a host dies a copy claims, and a claim waits for as long as there is no leader.

const (
	fewVoters  = 3
	manyVoters = 5
	// deadTime is how long a voter is silent before a spare takes its place. A host that
	// is booted again is back before, and an even number of voters outlives no more.
	deadTime = time.Minute
	// strangeTime is how long a member of etcd is silent that belongs to no host of the cluster
	// before it is removed: a host that joins has not got a record either.
	strangeTime = joinTime + time.Minute
	// heirTime is how long another host must have been the better one for etcd's leader.
	heirTime = 3 * time.Second
)

// seat is a member of etcd at one look.
type seat struct {
	etcd.Member
	up   bool
	dead bool // silent for deadTime
	gone bool // silent for strangeTime
}

// council is what is to change about who votes: a spare to promote, or a voter to
// remove. Zero is nobody.
func council(seats []seat) (promote, remove seat) {
	var voters, alive, heard int
	var spares, dead []seat
	for _, s := range seats {
		switch {
		case s.Learner && s.up:
			spares = append(spares, s)
		case s.Learner || s.Name == "":
		default:
			voters++
			if s.dead {
				dead = append(dead, s)
			} else {
				alive++
			}
			if s.up {
				heard++
			}
		}
	}
	majority := func(n int) int { return n/2 + 1 }
	switch {
	case len(spares) > 0 && alive < size(alive+len(spares)):
		return spares[0], seat{}
	case len(dead) > 0 && heard == alive && alive >= fewVoters && majority(alive) < majority(voters):
		return seat{}, dead[0]
	}
	return seat{}, seat{}
}

// stranger is a member that a host has left which never came to join, or was removed: it would keep
// others from joining. Zero is nobody.
func stranger(seats []seat, s *registry.Snapshot) seat {
	for _, at := range seats {
		if s == nil || !at.gone {
			continue
		}
		if _, is := s.Node(at.Name); !is {
			return at
		}
	}
	return seat{}
}

// size is how many of n members shall vote. Of two only one: the loss of either would silence both, and
// so would a host that is lost while it joins. pairCouncil makes an exception.
func size(n int) int {
	switch {
	case n >= manyVoters:
		return manyVoters
	case n >= fewVoters:
		return fewVoters
	}
	return min(n, 1)
}

// bench is what a node remembers between two looks at the members.
type bench struct {
	silent map[uint64]time.Time // since when a voter has not been heard
	better time.Time            // since when there has been a better host for the leader
}

// seats joins the list of members with who is heard.
func (b *bench) seats(list []etcd.Member, heard map[uint64]bool, now time.Time) (seats []seat) {
	for _, m := range list {
		s := seat{Member: m, up: heard[m.ID]}
		if since, is := b.silent[m.ID]; s.up {
			delete(b.silent, m.ID)
		} else if !is {
			b.silent[m.ID] = now
		} else {
			s.dead, s.gone = now.Sub(since) >= deadTime, now.Sub(since) >= strangeTime
		}
		seats = append(seats, s)
	}
	return seats
}

// heir is a voter that is heard and whose host VMs depend on less than on all others,
// if that is less than on ours.
func heir(me string, seats []seat, weight map[string]int) (best seat) {
	least := weight[me]
	for _, s := range seats {
		if !s.Learner && s.up && weight[s.Name] < least {
			best, least = s, weight[s.Name]
		}
	}
	return best
}

// Weights of hosts for heir.
const (
	hasNoCopy = iota
	hasBackup // its loss makes a primary claim
	hasPrimary
	isMetered    // as the leader it would take part in every request
	hasSlowDrive // as the leader it would miss its heartbeats during each flush
)

// weights says which hosts the protected VMs depend on.
func weights(s *registry.Snapshot) map[string]int {
	w := map[string]int{}
	if s == nil {
		return w
	}
	for _, v := range s.VMs {
		in := observe.InstanceOf(s, v)
		if in.Primary.State == cluster.Running {
			w[in.Primary.Host] = hasPrimary
		}
		for _, b := range in.Backups() {
			if observe.IsThere(b) && b.State != cluster.Lost {
				w[b.Host] = max(w[b.Host], hasBackup)
			}
		}
	}
	for _, h := range s.Nodes {
		if h.Witness && s.Options.MeteredWitness {
			w[h.Name] = isMetered
		}
		if h.FlushSeconds > slowFlush {
			w[h.Name] = hasSlowDrive
		}
	}
	return w
}

// preside does what the node of etcd's leader does.
func (mb *Member) preside(ctx context.Context, c *etcd.Client, b *bench, seats []seat) {
	server, snap := mb.embedded(), mb.records.Seen()
	if server == nil || !server.Leads() {
		b.better = time.Time{}
		return
	}
	if left := stranger(seats, snap); left.ID != 0 {
		err := c.RemoveMember(ctx, left.ID)
		mb.local.Log.Info("removing an etcd member that belongs to no host", "member", left.Name, "address", left.Peer, "err", err)
		return
	}
	promote, remove := council(seats)
	if promote.ID == 0 && remove.ID == 0 {
		var resign seat
		if promote, resign = pairCouncil(seats, mb.records.Newest()); resign.ID != 0 {
			mb.removeVoter(ctx, c, server, seats, resign)
			return
		}
	}
	switch {
	case promote.ID != 0:
		if c.TryPromote(ctx, promote.ID) == nil {
			mb.local.Log.Info("promoted a spare etcd member to a voter", "member", promote.Name)
		}
		return
	case remove.ID != 0:
		err := c.RemoveMember(ctx, remove.ID)
		mb.local.Log.Info("removing an unreachable etcd voter; its host will rejoin when it returns", "member", remove.Name, "err", err)
		return
	}
	next, now := heir(mb.records.Self(), seats, weights(snap)), time.Now()
	switch {
	case next.ID == 0:
		b.better = time.Time{}
	case b.better.IsZero():
		b.better = now
	case now.Sub(b.better) >= heirTime:
		b.better = time.Time{}
		if err := server.HandOver(ctx, next.ID); err != nil {
			mb.local.Log.Warn("could not transfer etcd's leadership", "to", next.Name, "err", err)
			return
		}
		mb.local.Log.Info("transferred etcd's leadership to a host that runs fewer copies", "to", next.Name)
	}
}
