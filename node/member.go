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

	"tandem/cluster"
	"tandem/etcd"
	"tandem/registry"
)

// This host's member of the embedded etcd: how it begins, comes back and goes.

// comeBack lets this host take part in its cluster again, and ends a join that a crash has cut off.
func (n *Node) comeBack(ctx context.Context, set *settings) error {
	err := n.awaitAddress(ctx, set)
	if err == nil {
		err = n.enter(ctx, set)
	}
	if errors.Is(err, errRemoved) {
		return n.stayOutside(ctx, err)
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
		if order := n.survivor.take(); order != nil {
			server, err = n.serveAlone(ctx, set, order)
			return server, anew, err
		}
		again, err := n.enlist(ctx, set)
		if err != nil {
			return nil, false, err
		}
		anew = anew || again
		cfg := set.server(n.opt.State)
		cfg.Started = n.survivor.started
		server, err = etcd.Serve(ctx, cfg)
		passes := errors.Is(err, etcd.ErrOut) || errors.Is(err, etcd.ErrRoster) && time.Now().Before(end)
		if !passes || ctx.Err() != nil {
			return server, anew, err
		}
		select {
		case <-ctx.Done():
		case <-time.After(tick):
		}
	}
}

// enlist sees to it that etcd counts on this host's member, and replaces the member if it was removed
// or has lost its log. If nobody can say, it starts as what it was.
func (n *Node) enlist(ctx context.Context, set *settings) (anew bool, err error) {
	c, err := n.others(set)
	if c == nil {
		return false, err
	}
	defer c.Close()
	list, err := c.Members(ctx)
	if err != nil {
		return false, nil
	}
	dir := filepath.Join(n.opt.State, etcdDir)
	members, listed := etcd.Roster(list, set.Name, set.peerURL())
	ours := func(m etcd.Member) bool { return m.Name == set.Name }
	known := slices.ContainsFunc(list, ours)
	member := cluster.Returning{HasLog: etcd.Begun(dir), Failed: etcd.FailedToStart(dir), Known: known, Awaited: listed && !known}
	others := slices.DeleteFunc(voters(list), ours)
	switch {
	case member.Replace():
		return true, n.replaceMember(ctx, c, set, others)
	case !member.HasLog:
		set.Members = members
	case n.survivor.members() == nil: // the daemon has just started, perhaps from a backup
		if err := c.ChangeLeader(ctx, others); err != nil {
			n.opt.Log.Warn("could not change etcd's leader before this host's member starts", "err", err)
		}
	}
	return false, nil
}

// replaceMember adds this host to etcd again, as a member with no data.
func (n *Node) replaceMember(ctx context.Context, c *etcd.Client, set *settings, others []etcd.Member) error {
	primaries := n.livePrimaries() // before the claims are read, so that a copy which wins one meanwhile is not judged
	if s, err := c.Load(ctx); err == nil && !set.Joining {
		if _, is := s.Node(set.Name); !is {
			return errRemoved
		}
		n.endUnclaimed(s, primaries)
	}
	n.opt.Log.Warn("this host's etcd member was removed or cannot use its data, and is rejoining")
	ctx, cancel := context.WithTimeout(ctx, rosterTime)
	defer cancel()
	err := insist(ctx, func(error) bool { return true }, func() (err error) {
		set.Members, err = c.AddMember(ctx, set.Name, set.peerURL())
		return err
	})
	if err != nil {
		return fmt.Errorf("rejoin etcd: %w", err)
	}
	var urls []string
	for _, m := range others { // ours can't be asked before it has a vote
		urls = append(urls, m.Client)
	}
	set.Joins = true
	set.learn(urls)
	if err := set.save(n.opt.State); err != nil {
		return err
	}
	return os.RemoveAll(filepath.Join(n.opt.State, etcdDir))
}

// livePrimaries lists the copies on this host that serve clients.
func (n *Node) livePrimaries() (list []*process) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range n.procs {
		if p.alive && p.status.Role == rolePrimary && p.status.State != "" {
			list = append(list, p)
		}
	}
	return list
}

// endUnclaimed ends the primaries that do not hold their VM's claim. Members that were declared dead may
// have formed a quorum of their own, and its claims do not count, however high their epochs are.
func (n *Node) endUnclaimed(s *registry.Snapshot, primaries []*process) {
	for _, p := range primaries {
		if s.Claims[p.VM].Owner != p.Token {
			n.opt.Log.Warn("stopping a primary whose claim the cluster does not know", "vm", p.VM, "err", p.kill())
		}
	}
}

// othersOf are the addresses of etcd but our own member's.
func othersOf(set *settings) []string {
	return slices.DeleteFunc(set.urls(), func(url string) bool { return url == set.clientURL() })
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
