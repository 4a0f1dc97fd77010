// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// This file helps a member that has lost its quorum or a part of its log.

// startingFile is in a member's directory from its start until it takes part. etcd reports a log
// that it cannot use with a panic, so only the next process can learn of it.
const startingFile = "starting"

func markStarting(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, startingFile), nil, 0o600)
}

func unmarkStarting(dir string) { os.Remove(filepath.Join(dir, startingFile)) }

// FailedToStart reports whether the last start of the member in a directory ended before the member took part.
func FailedToStart(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, startingFile))
	return err == nil
}

// Members lists the members as this one has last heard of them. It needs no quorum.
func (s *Server) Members() (list []Member) {
	for _, m := range s.e.Server.Cluster().Members() {
		list = append(list, Member{ID: uint64(m.ID), Name: m.Name, Peer: strings.Join(m.PeerURLs, ","), Client: strings.Join(m.ClientURLs, ","), Learner: m.IsLearner})
	}
	return list
}

// Interrupt stops the member, so that Serve or Failed returns ErrOut.
func (s *Server) Interrupt() { s.e.Server.HardStop() }

// ChangeLeader has the leader hand over to another of the voters, if one answers, and then take over again. The leadership
// returns because that member was chosen so that its loss does not make a failover wait for an election.
//
// A leader remembers how much of the log each member has, and a member that has less than that, because
// it was restored from a backup, panics at the first heartbeat. A new leader asks each member instead.
// The handover also puts the whole log on two members, whatever the restored one had acknowledged.
func (c *Client) ChangeLeader(ctx context.Context, voters []Member) error {
	h := c.Hearing()
	defer h.Close()
	up := h.Ask(ctx, voters)
	voters = slices.DeleteFunc(slices.Clone(voters), func(m Member) bool { return !up[m.ID] })
	if len(voters) < 2 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for i, m := range voters {
		member := h.members[m.ID].client
		if member == nil {
			continue
		}
		if st, err := member.c.Status(ctx, member.cfg.Endpoints[0]); err != nil || st.Leader != m.ID {
			continue
		}
		next := voters[(i+1)%len(voters)].ID
		if _, err := member.c.MoveLeader(ctx, next); err != nil {
			return fmt.Errorf("etcd: move the leadership away from %s: %w", m.Name, err)
		}
		if other := h.members[next].client; other != nil {
			_, _ = other.c.MoveLeader(ctx, m.ID) // otherwise its daemon does that after some seconds
		}
		break
	}
	return nil
}
