// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tandem/internal/cluster"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
)

// This file starts, replaces and removes this host's member of the embedded etcd.

// Rejoin lets this host take part in its cluster again, and completes a join that a crash has interrupted.
func (mb *Member) Rejoin(ctx context.Context, set *local.Settings) error {
	err := mb.awaitAddress(ctx, set)
	if err == nil {
		err = mb.connect(ctx, set)
	}
	if errors.Is(err, errRemoved) {
		return mb.stayOutside(ctx, err)
	}
	if err != nil || !set.Joining {
		return err
	}
	if err := mb.finishJoin(ctx); err != nil {
		mb.local.Log.Warn("this host has not finished joining: restart the daemon, or remove the host and join again", "err", err)
		return nil
	}
	set.Joining = false
	return set.Save(mb.local.State)
}

// rosterTime is how long a first start is tried while the list of members changes: other hosts
// may join at the same time.
const rosterTime = time.Minute

// startMember starts this host's member of etcd. If that was removed meanwhile, a new one with no data replaces it.
func (mb *Member) startMember(ctx context.Context, set *local.Settings) (server etcd.Embedded, readded bool, err error) {
	for end := time.Now().Add(rosterTime); ; {
		if order := mb.survivor.take(); order != nil {
			server, err = mb.serveAlone(ctx, set, order)
			return server, readded, err
		}
		again, err := mb.ensureMember(ctx, set)
		if err != nil {
			return nil, false, err
		}
		readded = readded || again
		cfg := set.ServerConfig(mb.local.State)
		cfg.Started, cfg.Election = mb.survivor.started, time.Duration(mb.election.Load())
		cfg.Metered = mb.isMetered()
		server, err = mb.local.System.Etcd().Serve(ctx, cfg)
		passes := errors.Is(err, etcd.ErrOut) || errors.Is(err, etcd.ErrRoster) && time.Now().Before(end)
		if !passes || ctx.Err() != nil {
			return server, readded, err
		}
		select {
		case <-ctx.Done():
		case <-time.After(local.Tick):
		}
	}
}

// ensureMember replaces this host's member of etcd if it was removed or has lost its log. If no other host answers, the member
// stays as it is.
func (mb *Member) ensureMember(ctx context.Context, set *local.Settings) (readded bool, err error) {
	if url := mb.rival.Swap(nil); url == nil {
		learnAddresses(set, mb.survivor.members())
	} else if set.Learn([]string{*url}) {
		if err := set.Save(mb.local.State); err != nil {
			return false, err
		}
	}
	c, err := mb.others(set)
	if c == nil {
		return false, err
	}
	defer c.Close()
	list, err := c.Members(ctx)
	if err != nil {
		return false, nil
	}
	dir := filepath.Join(mb.local.State, local.EtcdDir)
	members, listed := etcd.Roster(list, set.Name, set.PeerURL())
	ours := func(m etcd.Member) bool { return m.Name == set.Name }
	known := slices.ContainsFunc(list, ours)
	member := cluster.Returning{HasLog: etcd.Begun(dir), Failed: etcd.FailedToStart(dir), Known: known, Awaited: listed && !known}
	others := slices.DeleteFunc(records.Voters(list), ours)
	switch {
	case member.Replace():
		return true, mb.replaceMember(ctx, c, set, others)
	case !member.HasLog:
		set.Members = members
	case mb.survivor.members() == nil: // the daemon has just started, perhaps from a backup
		if err := c.ChangeLeader(ctx, others); err != nil {
			mb.local.Log.Warn("could not change etcd's leader before this host's member starts", "err", err)
		}
	}
	return false, nil
}

// learnAddresses adds the addresses of some members to the settings, which lack those of a host that joined just before
// this one lost power.
func learnAddresses(set *local.Settings, members []etcd.Member) {
	urls := set.EtcdURLs()
	for _, m := range members {
		if m.Client != "" && !slices.Contains(urls, m.Client) {
			urls = append(urls, m.Client)
		}
	}
	set.Learn(urls)
}

// replaceMember adds this host to etcd again, as a member with no data.
func (mb *Member) replaceMember(ctx context.Context, c *etcd.Client, set *local.Settings, others []etcd.Member) error {
	primaries := mb.table.LivePrimaries() // before the claims are read, so that a copy which wins one meanwhile is not judged
	if s, err := c.Load(ctx); err == nil && !set.Joining {
		if _, is := s.Node(set.Name); !is {
			return errRemoved
		}
		mb.table.EndUnclaimed(s, primaries)
	}
	mb.local.Log.Warn("this host's etcd member was removed or cannot use its data, and is rejoining")
	ctx, cancel := context.WithTimeout(ctx, rosterTime)
	defer cancel()
	err := local.RetryWhile(ctx, func(error) bool { return true }, func() (err error) {
		set.Members, err = c.AddMember(ctx, set.Name, set.PeerURL())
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
	set.Learn(urls)
	if err := set.Save(mb.local.State); err != nil {
		return err
	}
	return os.RemoveAll(filepath.Join(mb.local.State, local.EtcdDir))
}

// othersOf returns the addresses of all other members of etcd.
func othersOf(set *local.Settings) []string {
	return slices.DeleteFunc(set.EtcdURLs(), func(url string) bool { return url == set.ClientURL() })
}

// others connects to the other members of etcd. It returns nil if none is known.
func (mb *Member) others(set *local.Settings) (*etcd.Client, error) {
	cfg := set.EtcdConfig(mb.local.State)
	if cfg.Endpoints = othersOf(set); len(cfg.Endpoints) == 0 {
		return nil, nil
	}
	return mb.local.System.Etcd().Dial(cfg)
}

// withdrawTime bounds how long a host that failed to join tries to remove its member again.
const withdrawTime = 10 * time.Second

// withdraw takes the member of a host that failed to join out of etcd again. If that fails the
// others do it after a while: see council.
func (mb *Member) withdrawMember(set *local.Settings) error {
	ctx, cancel := context.WithTimeout(context.Background(), withdrawTime)
	defer cancel()
	c, err := mb.others(set)
	if c == nil {
		return err
	}
	defer c.Close()
	list, err := c.Members(ctx)
	if err != nil {
		return err
	}
	for _, m := range list {
		if m.Peer == set.PeerURL() {
			return c.RemoveMember(ctx, m.ID)
		}
	}
	return nil
}

// finishJoin waits for the vote of a new member, and then enters the host in the records.
func (mb *Member) finishJoin(ctx context.Context) error {
	if mb.server != nil {
		mb.awaitVotes(ctx)
	}
	// Etcd may be silent for a while after a member got its vote.
	return local.RetryWhile(ctx, records.Silent, func() error { return mb.register(ctx) })
}

// voteTime is how long a host that joins waits for its vote. After that it stays a spare.
const voteTime = 15 * time.Second

// awaitVotes waits until etcd has as many voters as it should. The host of etcd's leader promotes one member at a time, so
// that hosts that join together do not get too many votes.
func (mb *Member) awaitVotes(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, voteTime)
	defer cancel()
	for {
		if list, err := mb.records.Client().Members(ctx); err == nil {
			with := len(records.Voters(list))
			started := slices.DeleteFunc(list, func(m etcd.Member) bool { return m.Name == "" })
			if with >= min(fewVoters, size(len(started))) {
				return
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(local.Tick):
		}
	}
}
