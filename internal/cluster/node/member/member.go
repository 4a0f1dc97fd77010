// SPDX-License-Identifier: Apache-2.0

package member

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tandem/internal/base/async"
	"tandem/internal/cluster"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

// This file starts, replaces and removes this host's member of the embedded etcd.
//
// The rule: a member that has lost its log, or that the others no longer list, never votes under its old identity. It is added
// again as a new member with no data (cluster.Returning). A host that has no log and knows of other machines waits for them,
// instead of founding an empty cluster. Raft is safe as long as no member forgets what it has acknowledged, so this keeps claims
// unique. It assumes that a log which is present is complete. A log that was restored from a backup is not, and the peer query has
// to detect that (package splitbrain).

// Rejoin lets this host take part in its cluster again, and completes a join that a crash has interrupted.
func (mb *Member) Rejoin(ctx context.Context, set *local.Settings, guide Guide) error {
	err := mb.awaitRoom(ctx, set)
	if err == nil {
		err = mb.awaitAddress(ctx, set)
	}
	if err == nil {
		err = mb.connect(ctx, set, guide)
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

// rosterTime is how long the first start of a member is retried while the list of members changes, as it does when other hosts
// join at the same time.
const rosterTime = time.Minute

// errMustWait says that this host's member can't start before something changes on another machine.
var errMustWait = errors.New("this host's etcd member has no log, and no other machine has a quorum that could give it one")

// startMember starts this host's member of etcd. If the member was removed meanwhile, a new member with no data replaces it.
func (mb *Member) startMember(ctx context.Context, set *local.Settings, guide Guide) (server etcd.Embedded, readded bool, err error) {
	end := time.Now().Add(rosterTime)
	for first := true; ; first = false {
		var how Start
		how, err = guide.BeforeStart(ctx, set, first)
		if err == nil && how == Together {
			var replaced bool
			replaced, err = mb.ensureMember(ctx, set, !first || mb.IsBecoming())
			if replaced {
				readded, end = true, time.Now().Add(rosterTime)
			}
		}
		if err == nil {
			server, err = mb.serve(ctx, set, how, guide)
			started := err == nil
			if err = guide.AfterStart(ctx, set, how, err); started && err != nil {
				server.Close()
				return nil, readded, err
			}
		}
		if how != Together {
			return server, true, err
		}
		pause := local.Tick
		switch {
		case ctx.Err() != nil:
			return server, readded, err
		case errors.Is(err, errMustWait), errors.Is(err, records.ErrRemoved) && !mb.IsBecoming():
			pause, end = local.BeatEvery, time.Now().Add(rosterTime)
		case !errors.Is(err, etcd.ErrOut) && (!errors.Is(err, etcd.ErrRoster) || time.Now().After(end)):
			return server, readded, err
		}
		async.Sleep(ctx, pause)
	}
}

// ensureMember replaces this host's member of etcd if it was removed or has lost its log. If no other host answers, a member that
// has a log stays as it is. A member without a log must wait, because the cluster's first host would otherwise found an empty
// cluster.
func (mb *Member) ensureMember(ctx context.Context, set *local.Settings, peerQueryDone bool) (readded bool, err error) {
	dir := filepath.Join(mb.local.State, local.EtcdDir)
	if etcd.Begun(dir) {
		set.Learn(withClientURLs(set.EtcdURLs(), mb.own.members())) // they lack a host that joined just before this one lost power
	}
	var unanswered error
	if !etcd.Begun(dir) && !mb.IsBecoming() && mb.knowsOthers(set) {
		unanswered = errMustWait
	}
	c, err := mb.others(set)
	if c == nil {
		return false, cmp.Or(err, unanswered)
	}
	defer c.Close()
	list, err := c.Members(ctx)
	if err != nil {
		return false, unanswered
	}
	members, listed := etcd.Roster(list, set.Name, set.PeerURL())
	ours := func(m etcd.Member) bool { return m.Name == set.Name }
	id := mb.keyring.State().Member // a log that was restored may be that of an earlier member
	known := slices.ContainsFunc(list, func(m etcd.Member) bool { return ours(m) && (id == 0 || m.ID == id) })
	member := cluster.Returning{HasLog: etcd.Begun(dir), Failed: etcd.FailedToStart(dir), Known: known, Awaited: listed && !slices.ContainsFunc(list, ours)}
	others := slices.DeleteFunc(records.Voters(list), ours)
	switch {
	case member.Replace() && member.HasLog && !peerQueryDone:
		return false, etcd.ErrOut // the peer query comes first, because this host may have records to save
	case member.Replace() && member.HasLog && mb.records.Split().Split != "": // the log stays until an operator has ended the split brain
	case member.Replace():
		return true, mb.replaceMember(ctx, c, set, others)
	case !member.HasLog:
		set.Members, set.Joins = members, true
	case mb.own.members() == nil: // the daemon has just started, perhaps from a backup
		if err := c.ChangeLeader(ctx, others); err != nil {
			mb.local.Log.Warn("could not change etcd's leader before this host's member starts", "err", err)
		}
	}
	return false, nil
}

// knowsOthers reports whether this host's cluster has had other machines.
func (mb *Member) knowsOthers(set *local.Settings) bool {
	return set.Joins || len(mb.Caller.Servers(mb.History())) > 0 || len(othersOf(set)) > 0
}

// withClientURLs adds the members' addresses to a list that lacks them.
func withClientURLs(urls []string, members []etcd.Member) []string {
	for _, m := range members {
		if m.Client != "" && !slices.Contains(urls, m.Client) {
			urls = append(urls, m.Client)
		}
	}
	return urls
}

// replaceMember adds this host to etcd again, as a member with no data.
func (mb *Member) replaceMember(ctx context.Context, c *etcd.Client, set *local.Settings, others []etcd.Member) error {
	// An only voter that was restored from a backup may have run VMs under a quorum of its own. Its revisions then say nothing
	// about the log of the other members, and it must not rejoin before it has compared its primaries with the claims in that
	// log.
	wasOnlyVoter := mb.hasLog() && mb.PeerState().IsOnlyVoter()
	primaries := mb.table.LivePrimaries() // before the claims are read, so that a copy which wins a claim meanwhile is not ended
	s, err := c.Load(ctx)
	if wasOnlyVoter && errors.Is(err, etcd.ErrForgot) {
		s, err = mb.loadUnguarded(ctx, set)
	}
	if err == nil && !set.Joining {
		if _, is := s.Node(set.Name); !is {
			return cmp.Or(mb.SetRemoved(true), records.ErrRemoved)
		}
		mb.table.EndUnclaimed(s, primaries)
	}
	if wasOnlyVoter {
		if err == nil {
			err = errors.Join(mb.storage.MarkForeign(), os.RemoveAll(mb.path(local.GuardFile)))
		}
		if err != nil {
			mb.local.Log.Warn("this host could not rejoin, and tries again", "err", err)
			return errMustWait
		}
	}
	mb.local.Log.Warn("this host's etcd member was removed or cannot use its data, and is rejoining")
	ctx, cancel := context.WithTimeout(ctx, rosterTime)
	defer cancel()
	err = local.RetryWhile(ctx, func(error) bool { return true }, func() (err error) {
		set.Members, err = c.AddMember(ctx, set.Name, set.PeerURL())
		return err
	})
	if err != nil {
		mb.local.Log.Warn("this host could not rejoin, and tries again", "err", err)
		return errMustWait
	}
	var urls []string
	for _, m := range others { // this host's new member can't serve requests before it has a vote
		urls = append(urls, m.Client)
	}
	set.Joins = true
	set.Learn(urls)
	if err := set.Save(mb.local.State); err != nil {
		return err
	}
	return mb.DiscardLog()
}

// loadUnguarded reads the records from the other members without the check for a rollback, so it accepts a lower revision than
// this host has seen.
func (mb *Member) loadUnguarded(ctx context.Context, set *local.Settings) (*registry.Snapshot, error) {
	cfg := set.EtcdConfig(mb.local.State)
	cfg.Endpoints, cfg.Guard = othersOf(set), ""
	c, err := mb.local.System.Etcd().Dial(cfg)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.Load(ctx)
}

// othersOf returns the addresses of all other members of etcd.
func othersOf(set *local.Settings) []string {
	return slices.DeleteFunc(set.EtcdURLs(), func(url string) bool { return url == set.ClientURL() })
}

// others connects to the other members of etcd. It returns nil if none is known.
func (mb *Member) others(set *local.Settings) (*etcd.Client, error) {
	cfg := set.EtcdConfig(mb.local.State)
	cfg.Endpoints = othersOf(set)
	if len(cfg.Endpoints) == 0 {
		return nil, nil
	}
	return mb.local.System.Etcd().Dial(cfg)
}

// withdrawTime bounds how long a host that failed to join tries to remove its member again.
const withdrawTime = 10 * time.Second

// withdrawMember removes the member of a host that failed to join from etcd. If that fails, the host of etcd's leader removes the
// member after a while (council.go).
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
			err = c.RemoveMember(ctx, m.ID)
		}
	}
	if err == nil {
		_ = c.ReleaseName(ctx, set.Name, set.PeerURL()) // otherwise the reservation expires
	}
	return err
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
			voters := len(records.Voters(list))
			started := slices.DeleteFunc(list, func(m etcd.Member) bool { return m.Name == "" })
			if voters >= min(fewVoters, size(len(started))) {
				return
			}
		}
		if !async.Sleep(ctx, local.Tick) {
			return
		}
	}
}
