// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"tandem/internal/base/async"
)

// Member is a member of etcd.
type Member struct {
	ID      uint64
	Name    string // empty: it was added and has not started yet
	Peer    string
	Client  string
	Learner bool // has no vote yet
}

// Members lists etcd's members.
func (c *Client) Members(ctx context.Context) (list []Member, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := c.c.MemberList(ctx)
	if err != nil {
		return nil, failed(err)
	}
	for _, m := range resp.Members {
		list = append(list, Member{m.ID, m.Name, strings.Join(m.PeerURLs, ","), strings.Join(m.ClientURLs, ","), m.IsLearner})
	}
	return list, nil
}

// AddMember makes room for a member that has no vote yet, and returns the Roster for its first
// start. One of that address makes way: it was never started, or its host begins again.
func (c *Client) AddMember(ctx context.Context, name, peer string) (members string, err error) {
	list, err := c.Members(ctx)
	if err != nil {
		return "", err
	}
	for _, m := range list {
		switch {
		case m.Peer == peer:
			if err := c.RemoveMember(ctx, m.ID); err != nil {
				return "", err
			}
		case m.Name == name:
			return "", fmt.Errorf("etcd already has a member named %s: choose another name, or remove that member with tandem cluster remove %s", name, name)
		}
	}
	if err := c.addLearner(ctx, peer); err != nil {
		return "", err
	}
	if list, err = c.Members(ctx); err != nil {
		return "", err
	}
	members, _ = Roster(list, name, peer)
	return members, nil
}

// Roster is what a member needs for its first start: all members, NAME=URL,…, itself included.
// Etcd compares it with its own list, so those that were added and have not started must be in
// it, under any name. It is told whether the member is in the list.
func Roster(list []Member, name, peer string) (members string, listed bool) {
	var all []string
	for _, m := range list {
		switch {
		case m.Peer == peer:
			m.Name, listed = name, true
		case m.Name == "":
			m.Name = fmt.Sprintf("%x", m.ID)
		}
		for _, url := range strings.Split(m.Peer, ",") {
			all = append(all, m.Name+"="+url)
		}
	}
	return strings.Join(all, ","), listed
}

// addTime is how long a new member waits for the one before it: etcd wants to have
// heard that for five seconds.
const addTime = 20 * time.Second

func (c *Client) addLearner(ctx context.Context, peer string) error {
	ctx, cancel := context.WithTimeout(ctx, addTime)
	defer cancel()
	for {
		_, err := c.c.MemberAddAsLearner(ctx, []string{peer})
		if err == nil {
			return nil
		}
		if !errors.Is(err, rpctypes.ErrTooManyLearners) && !errors.Is(err, rpctypes.ErrUnhealthy) {
			return fmt.Errorf("etcd: add %s: %w", peer, err)
		}
		if !async.Sleep(ctx, 300*time.Millisecond) {
			return fmt.Errorf("etcd: add %s: %w; check that all members are running, and that no other host is joining right now", peer, err)
		}
	}
}

// TryPromote gives a member a vote if it has caught up.
func (c *Client) TryPromote(ctx context.Context, id uint64) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := c.c.MemberPromote(ctx, id)
	return err
}

// RemoveMember takes a member out for good.
func (c *Client) RemoveMember(ctx context.Context, id uint64) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if _, err := c.c.MemberRemove(ctx, id); err != nil && !errors.Is(err, rpctypes.ErrMemberNotFound) {
		return fmt.Errorf("etcd: remove member %x: %w", id, err)
	}
	return nil
}

// Hearing asks members whether they take part, each on a connection of its own. It is
// used by one goroutine.
type Hearing struct {
	of      *Client
	members map[uint64]*hearing
}

type hearing struct {
	client    *Client // nil after a failure
	last      time.Time
	up        bool
	leads     bool
	answered  bool // the last question, with or without a leader
	hasStatus bool // the last question for its status was answered
	full      bool // it has an alarm for want of space

	committed, applied uint64    // its raft indices
	owed               uint64    // an index that another member had committed
	owedSince          time.Time // at that time
	stuck              bool      // it answers, but has not applied that index in stuckTime
}

const (
	hearTime    = time.Second
	meteredTime = 3500 * time.Millisecond // less than stuckTime
	// deafTime is the silence after which a member counts as down. One that is only
	// busy, or whose packet was lost, is heard again before.
	deafTime = 2 * time.Second
	// stuckTime is how long a member may take to apply an entry. One whose disk hangs still answers, and
	// knows its leader, but gives no vote that could commit a claim.
	stuckTime = 6 * time.Second
)

// Hearing returns a Hearing, to be closed after use.
func (c *Client) Hearing() *Hearing { return &Hearing{c, map[uint64]*hearing{}} }

// Close ends the connections.
func (h *Hearing) Close() {
	for _, m := range h.members {
		m.close()
	}
}

// Ask asks all members of a list at once, and returns who of them takes part. A learner
// does, too. Members behind a metered link are asked less often while they answer.
func (h *Hearing) Ask(ctx context.Context, list []Member, metered ...string) map[uint64]bool {
	ctx, cancel := context.WithTimeout(ctx, hearTime)
	defer cancel()
	listed := map[uint64]bool{}
	var asked sync.WaitGroup
	for _, m := range list {
		listed[m.ID] = true
		at := h.members[m.ID]
		if at == nil {
			at = &hearing{}
			h.members[m.ID] = at
		}
		if !slices.Contains(metered, m.Name) || !at.up || time.Since(at.last) > meteredTime {
			asked.Go(func() { at.ask(ctx, h.of, m) })
		}
	}
	asked.Wait()
	up := map[uint64]bool{}
	for id, m := range h.members {
		if !listed[id] {
			m.close()
			delete(h.members, id)
		}
	}
	h.findStuck(time.Now())
	var leader *Client
	for id, m := range h.members {
		if up[id] = m.up && !m.stuck; m.leads {
			leader = m.client
		}
	}
	h.of.leader.Store(leader)
	return up
}

func (h *Hearing) findStuck(now time.Time) {
	var newest uint64
	for _, m := range h.members {
		newest = max(newest, m.committed)
	}
	for _, m := range h.members {
		if !m.answered || m.applied >= m.owed {
			m.owed, m.owedSince = newest, now
		}
		m.stuck = m.answered && now.Sub(m.owedSince) >= stuckTime
	}
}

// Stuck returns which members answer, but store nothing new.
func (h *Hearing) Stuck() map[uint64]bool {
	stuck := map[uint64]bool{}
	for id, m := range h.members {
		stuck[id] = m.stuck
	}
	return stuck
}

// Serving returns the members that answer a read, among those that answered the last Ask. A read needs a leader and
// a working drive, so this shows in a second what Ask finds only after stuckTime. But it costs a round of raft.
func (h *Hearing) Serving(ctx context.Context) map[uint64]bool {
	ctx, cancel := context.WithTimeout(ctx, hearTime)
	defer cancel()
	serving := map[uint64]bool{}
	var mu sync.Mutex
	var asked sync.WaitGroup
	for id, m := range h.members {
		if !m.answered {
			continue
		}
		asked.Go(func() {
			if _, err := m.client.c.Get(ctx, identityKey); err == nil {
				mu.Lock()
				defer mu.Unlock()
				serving[id] = true
			}
		})
	}
	asked.Wait()
	return serving
}

// Answered returns which members answered the last Ask. Unlike Ask it counts a member that has no
// leader, because that member's machine is up.
func (h *Hearing) Answered() map[uint64]bool {
	answered := map[uint64]bool{}
	for id, m := range h.members {
		answered[id] = m.answered
	}
	return answered
}

// ask asks one member. One that refuses is down at once, one that is silent or has no
// leader after a while.
func (h *hearing) ask(ctx context.Context, of *Client, m Member) {
	if h.client == nil && m.Client != "" {
		cfg := of.cfg
		cfg.Endpoints = strings.Split(m.Client, ",")
		h.client, _ = of.via.Dial(cfg)
	}
	if h.client == nil { // it has not said yet where clients reach it
		h.up, h.answered = false, false
		return
	}
	conn := h.client.conn
	serves := !h.hasStatus && isServed(ctx, conn)
	resp, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
	h.hasStatus, h.leads = err == nil, err == nil && resp.Leader == m.ID
	h.answered, h.full = h.hasStatus || serves, h.hasStatus && isFull(resp.Errors)
	if err == nil {
		h.committed, h.applied = resp.RaftIndex, resp.RaftAppliedIndex
	}
	switch {
	case err == nil && resp.Leader != 0:
		h.up, h.last = true, time.Now()
	case status.Code(err) == codes.Unavailable || time.Since(h.last) > deafTime:
		h.up = false
	}
	if !h.answered {
		h.close()
	}
}

// isServed reports whether a member answers a question for which it needs no drive. For its status it reads its
// database, so that question hangs if the drive stops in the middle of a commit.
func isServed(ctx context.Context, conn Conn) bool {
	_, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
	return err == nil || errors.Is(rpctypes.Error(err), rpctypes.Error(rpctypes.ErrGRPCNotSupportedForLearner))
}

func (h *hearing) close() {
	if h.client != nil {
		h.client.Close()
		h.client = nil
	}
}
