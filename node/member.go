// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tandem/host/etcd"
)

// This host's member of the embedded etcd: how it begins, comes back and goes.

// comeBack lets this host take part in its cluster again, and ends a join that a crash has cut off.
func (n *Node) comeBack(ctx context.Context, set *settings) error {
	err := n.awaitAddress(ctx, set)
	if err == nil {
		err = n.enter(ctx, set)
	}
	if err != nil || !set.Joining {
		return err
	}
	if err := n.finishJoin(ctx); err != nil {
		n.opt.Log.Warn("this host has not finished joining: restart the daemon, or remove the host and join again", "err", err)
		return nil
	}
	set.Joining = false
	return set.save(n.opt.State)
}

// rosterTime is how long a first start is tried while the list of members changes: other hosts
// may join at the same time.
const rosterTime = time.Minute

// startMember starts this host's member of etcd. It is anew if it was taken out while it was away,
// and has another number now.
func (n *Node) startMember(ctx context.Context, set *settings) (server *etcd.Server, anew bool, err error) {
	for end := time.Now().Add(rosterTime); ; {
		again, err := n.enlist(ctx, set)
		if err != nil {
			return nil, false, err
		}
		anew = anew || again
		server, err = etcd.Serve(ctx, set.server(n.opt.State))
		if !errors.Is(err, etcd.ErrRoster) || time.Now().After(end) || ctx.Err() != nil {
			return server, anew, err
		}
		select {
		case <-ctx.Done():
		case <-time.After(tick):
		}
	}
}

// enlist sees to it that etcd counts on this host's member, and makes it one anew if it was taken
// out. If nobody can say, it starts as what it was.
func (n *Node) enlist(ctx context.Context, set *settings) (anew bool, err error) {
	dir := filepath.Join(n.opt.State, etcdDir)
	begun := etcd.Begun(dir)
	if !begun && !set.Joins {
		return false, nil // the first member of all
	}
	c, err := n.others(set)
	if c == nil {
		return false, err
	}
	defer c.Close()
	list, err := c.Members(ctx)
	if err != nil {
		return false, nil
	}
	members, listed := etcd.Roster(list, set.Name, set.peerURL())
	switch {
	case begun && slices.ContainsFunc(list, func(m etcd.Member) bool { return m.Name == set.Name }):
		return false, nil
	case !begun && listed:
		set.Members = members
		return false, nil
	}
	if s, err := c.Load(ctx); err == nil && !set.Joining {
		if _, is := s.Node(set.Name); !is {
			return false, fmt.Errorf("%w: to join again, remove %s and run tandem cluster join", etcd.ErrOut, n.opt.State)
		}
	}
	n.opt.Log.Warn("this host was removed from etcd while it was unreachable, and is rejoining")
	if set.Members, err = c.AddMember(ctx, set.Name, set.peerURL()); err != nil {
		return false, fmt.Errorf("rejoin etcd: %w", err)
	}
	set.Joins, set.URLs = true, othersOf(set) // ours can't be asked before it has a vote
	if err := os.RemoveAll(dir); err != nil {
		return false, err
	}
	return true, set.save(n.opt.State)
}

// othersOf are the addresses of etcd but our own member's.
func othersOf(set *settings) []string {
	return slices.DeleteFunc(slices.Clone(set.URLs), func(url string) bool { return url == set.clientURL() })
}

// others is a connection with the other members of etcd, nil if none is known.
func (n *Node) others(set *settings) (*etcd.Client, error) {
	cfg := set.etcd(n.opt.State)
	if cfg.Endpoints = othersOf(set); len(cfg.Endpoints) == 0 {
		return nil, nil
	}
	return etcd.Dial(cfg)
}

// withdrawTime bounds how long a host that failed to join tries to leave no trace.
const withdrawTime = 10 * time.Second

// withdraw takes the member of a host that failed to join out of etcd again. If that fails the
// others do it after a while: see council.
func (n *Node) withdrawMember(set *settings) error {
	ctx, cancel := context.WithTimeout(context.Background(), withdrawTime)
	defer cancel()
	c, err := n.others(set)
	if c == nil {
		return err
	}
	defer c.Close()
	list, err := c.Members(ctx)
	if err != nil {
		return err
	}
	for _, m := range list {
		if m.Peer == set.peerURL() {
			return c.RemoveMember(ctx, m.ID)
		}
	}
	return nil
}

// finishJoin ends what a joining host begins with its member: it waits for its vote and enters
// its record.
func (n *Node) finishJoin(ctx context.Context) error {
	if n.server != nil {
		n.awaitVotes(ctx)
	}
	// Etcd may be silent for a while after a member got its vote.
	return insist(ctx, silent, func() error { return n.register(ctx) })
}

// voteTime is how long a host that joins waits for votes. It is a spare if it has none by then: too few
// others may be heard.
const voteTime = 15 * time.Second

// awaitVotes waits until as many members vote as shall, ours perhaps among them. The node of etcd's
// leader gives votes, one after another, so that hosts that join at once don't get too many.
func (n *Node) awaitVotes(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, voteTime)
	defer cancel()
	for {
		if list, err := n.client.Members(ctx); err == nil {
			with := len(voters(list))
			started := slices.DeleteFunc(list, func(m etcd.Member) bool { return m.Name == "" })
			if with >= min(fewVoters, size(len(started))) {
				return
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(tick):
		}
	}
}
