// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"slices"

	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
)

// pairCouncil decides on the votes of two servers with a tie-breaker, while no witness votes. Both servers vote, so that each has
// every claim and neither starts a VM alone. A server that was evacuated for maintenance gives up its vote, so that the other
// server keeps a quorum.
func pairCouncil(seats []seat, s *registry.Snapshot) (promote, resign seat) {
	var voters, spares []seat
	for _, at := range seats {
		switch _, isServer := s.Alive[at.Name]; {
		case at.Learner && isServer && at.up:
			spares = append(spares, at)
		case at.Learner:
		case !isServer || !at.up:
			return seat{}, seat{}
		default:
			voters = append(voters, at)
		}
	}
	if !s.BreaksTies() {
		return seat{}, seat{}
	}
	isEmptied := func(at seat) bool { return s.StandsAside(at.Name) && !s.HasCopies(at.Name) }
	if at := slices.IndexFunc(voters, isEmptied); at >= 0 && len(voters) == 2 {
		return seat{}, voters[at]
	}
	if len(spares) != 1 || len(voters) != 1 || isEmptied(spares[0]) {
		return seat{}, seat{}
	}
	if s.StandsAside(voters[0].Name) || slices.ContainsFunc(s.VMs, func(v registry.VM) bool { return v.FT }) {
		return spares[0], seat{}
	}
	return seat{}, seat{}
}

// removeVoter removes one of two voters, whose host then rejoins as a spare. If that voter is the leader, it only transfers the
// leadership, and the next leader removes it.
func (mb *Member) removeVoter(ctx context.Context, c *etcd.Client, leader etcd.Embedded, seats []seat, from seat) {
	var err error
	if from.ID == leader.ID() {
		err = leader.HandOver(ctx, seats[slices.IndexFunc(seats, func(at seat) bool { return !at.Learner && at.ID != from.ID })].ID)
	} else {
		err = c.RemoveMember(ctx, from.ID)
	}
	mb.local.Log.Info("a server gives up its vote for its maintenance", "member", from.Name, "err", err)
}
