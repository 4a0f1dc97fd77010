// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"slices"
	"time"

	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/records"
)

// retestTime is how long each member is tested with reads after a request has failed. By then, a member whose drive hangs is
// known to be stuck.
const retestTime = 15 * time.Second

// CheckVoters finds out which members of etcd work, and whether etcd takes writes.
func (mb *Member) CheckVoters(context.Context) {
	s := mb.session.Load()
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.ctx.Err() != nil:
	case s.set.Embedded:
		mb.checkMembers(s.ctx, s)
	default:
		mb.records.SetVotes(s.ctx, records.Votes{External: true, Refuses: s.prober.whyNoWrites(s.ctx, s.client, false, true)}, nil)
	}
}

func (mb *Member) checkMembers(ctx context.Context, s *session) {
	if records.Silent(mb.records.Trouble()) {
		s.failed = time.Now()
	}
	if !s.allHeard || !slices.Equal(s.members, mb.KnownMembers()) {
		if list, err := s.client.Members(ctx); err == nil {
			s.members = list
		} else {
			s.failed = time.Now()
		}
	}
	c, h, members, asked := s.client, s.hearing, s.members, time.Now()
	snap := mb.records.Newest()
	heard := h.Ask(ctx, members, snap.MeteredPeers(s.set.Name)...)
	s.allHeard = len(members) > 0 && !slices.ContainsFunc(members, func(m etcd.Member) bool { return !heard[m.ID] || !h.Answered()[m.ID] })
	if ctx.Err() == nil {
		mb.health.Hear(members, h.Answered(), h.Stuck(), asked)
	}
	mb.chooseEndpoints(ctx, c, h, members, heard, time.Since(s.failed) < retestTime)
	server := mb.embedded()
	now := records.Count(members, heard, s.prober.whyNoWrites(ctx, c, h.Full(), server != nil && server.Leads()))
	now.Answers = records.Count(members, h.Answered(), nil).Present
	now.Narrow = mb.health.Narrow()

	now.TwoSuffice = snap.IsPair() || snap.BreaksTies() && len(now.Up) == 2
	now.Stuck = records.Count(members, h.Stuck(), nil).Present
	if ctx.Err() == nil {
		now.MayBeAlone = mb.noteDependents(&s.dependents, members, heard)
	}
	mb.records.SetVotes(ctx, now, members)
	mb.reclaimSpace(ctx, c, &s.prober, members)
	mb.preside(ctx, c, &s.bench, s.bench.seats(members, heard, time.Now()))
}
