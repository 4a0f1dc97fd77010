// SPDX-License-Identifier: Apache-2.0

package forkcontroller

import (
	"context"
	"net"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/fork"
	"tandem/internal/cluster/fork/splitbrain"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/peerquery"
	"tandem/internal/cluster/registry"
)

// This file handles the recovery of a cluster backup, which is a fork like any other. The new cluster records the old cluster as
// an origin (client.Origin). If the same cluster was recovered before, the result of that recovery is an origin too.
//
// The rule: the new cluster's history is made to sort after the history of each origin, and no VM boots until the old machines
// have been asked. An old machine that returns then gives way (package splitbrain), so the VMs don't run twice. This assumes that the
// old machines can reach the new cluster. If they can't, the operator has to keep them off.

// Limits of a backup's origins.
const (
	maxOrigins  = 16
	maxMachines = 256
)

// OriginsOf returns the origins for a backup of the given records: their own cluster, and the clusters that it was recovered
// from.
func (ct *Controller) OriginsOf(s *registry.Snapshot) []client.Origin {
	own := client.Origin{Cluster: s.Identity.ID, Voucher: ct.Keyring.Vouch(s.Identity.ID), At: keyring.HistoryOf(s).Decided}
	for _, h := range s.Nodes {
		if h.MachineKey != "" {
			own.Machines = append(own.Machines, keyring.MachineOf(h))
		}
	}
	earlier := slices.SortedFunc(slices.Values(s.Origins), func(a, b client.Origin) int { return b.At.Compare(a.At) })
	return append([]client.Origin{own}, earlier[:min(len(earlier), maxOrigins-1)]...)
}

// Succeed makes this cluster the successor of a backup's origins. It is called before the backup's VMs are recovered.
func (ct *Controller) Succeed(ctx context.Context, q client.SucceedRequest) (answer client.Succeeded, err error) {
	if err := checkOrigins(q.Origins); err != nil {
		return answer, err
	}
	c, s, err := ct.Records.Load(ctx)
	if err != nil || !ct.Records.Settings().Embedded {
		return answer, err
	}
	next, decided := s.Clone(), fork.DecidedAfter(time.Now(), keyring.HistoryOf(s).Decided)
	next.Origins = slices.Clone(s.Origins)
	for _, o := range ct.withSuccessors(q.Origins) {
		decided = slices.MaxFunc([]time.Time{decided, fork.DecidedAfter(time.Now(), o.At)}, time.Time.Compare)
		if !keyring.HistoryOf(next).Covers(o.Cluster) {
			next.Origins = append(next.Origins, ct.withOwnKnowledge(o))
		}
	}
	added := next.Origins[len(s.Origins):]
	if err := ct.checkOldServers(ctx, keyring.HistoryOf(s), added); err != nil && !q.Force {
		return answer, err
	}
	ct.turn.Lock()
	defer ct.turn.Unlock()
	if len(added) > 0 {
		ct.step((*fork.Machine).Hold) // until the old machines have been asked
	}
	for _, o := range added {
		o.At = decided
		if err := c.SaveOrigin(ctx, s, o); err != nil {
			return answer, err
		}
	}
	if _, s, err = ct.Records.Load(ctx); err != nil {
		return answer, err
	}
	if err := ct.Member.Publish(s); err != nil {
		return answer, err
	}
	for _, server := range ct.Member.Caller.Servers(ct.Member.History()) {
		switch {
		case server.Removed || server.Cluster == s.Identity.ID:
		case server.Stranger:
			answer.Strangers = append(answer.Strangers, server.Name)
		default:
			answer.Rejoin = append(answer.Rejoin, server.Name)
		}
	}
	return answer, nil
}

func checkOrigins(origins []client.Origin) error {
	isDamaged := func(m client.Machine) bool {
		host, _, err := net.SplitHostPort(m.Join)
		return !etcd.ValidName(m.Name) || m.Join != "" && (err != nil || net.ParseIP(host) == nil)
	}
	isDamagedOrigin := func(o client.Origin) bool {
		isValid := etcd.ValidName(o.Cluster) && splitbrain.History{Decided: o.At}.IsValid() && len(o.Machines) <= maxMachines
		return !isValid || slices.ContainsFunc(o.Machines, isDamaged)
	}
	if len(origins) > maxOrigins || slices.ContainsFunc(origins, isDamagedOrigin) {
		return api.Refuse("the backup's list of clusters and machines is damaged: use another backup, or remove \"origins\" from this one")
	}
	return nil
}

// withSuccessors adds the clusters that this host has been in, and that were recovered from one of a backup's origins. The backup
// may be older than those clusters, but they have the same VMs, and the old machines now belong to them.
func (ct *Controller) withSuccessors(origins []client.Origin) []client.Origin {
	all := slices.Clone(origins)
	for _, m := range ct.Keyring.State().Machines {
		if slices.ContainsFunc(origins, func(o client.Origin) bool { return slices.Contains(m.Origins, o.Cluster) }) {
			all = append(all, client.Origin{Cluster: m.Cluster, Voucher: ct.Keyring.Vouch(m.Cluster)})
		}
	}
	return all
}

// withOwnKnowledge updates the machines of an origin with what this host has seen in that cluster since the backup.
func (ct *Controller) withOwnKnowledge(o client.Origin) client.Origin {
	state := ct.Keyring.State()
	o.Machines = slices.DeleteFunc(slices.Clone(o.Machines), func(m client.Machine) bool { _, known := state.Find(m.Key); return known })
	for _, m := range state.Machines {
		if m.Cluster == o.Cluster && m.Key != "" && !m.Removed {
			o.Machines = append(o.Machines, m.Machine)
		}
	}
	return o
}

// checkOldServers refuses a recovery that would end an old cluster which is still running.
func (ct *Controller) checkOldServers(ctx context.Context, own splitbrain.History, added []client.Origin) error {
	asking := splitbrain.PeerState{Name: ct.Records.Self(), History: splitbrain.History{Cluster: own.Cluster}}
	for _, o := range added {
		asking.History.Origins = append(asking.History.Origins, o.Cluster)
	}
	servers := slices.DeleteFunc(ct.Member.Caller.Servers(asking.History), func(s peerquery.Server) bool { return s.Removed || own.Covers(s.Cluster) })
	for _, r := range ct.Member.Caller.Ask(ctx, asking, servers) {
		if r.Relation == splitbrain.Known && !r.Witness && r.Revision > 0 {
			return api.Refuse("%s is up, and still has the old cluster, which may have newer disks: run tandem status there, and join this host to it. "+
				"With --force, %[1]s ends its VMs and joins this cluster", r.Name)
		}
	}
	return nil
}

// ForgetOld stops waiting for a machine of an old cluster. It reports whether an origin had a machine of that name.
func (ct *Controller) ForgetOld(ctx context.Context, c *etcd.Client, s *registry.Snapshot, name string) (found bool, _ error) {
	for _, o := range s.Origins {
		if rest := slices.DeleteFunc(slices.Clone(o.Machines), func(m client.Machine) bool { return m.Name == name }); len(rest) < len(o.Machines) {
			found, o.Machines = true, rest
			if err := c.SaveOrigin(ctx, s, o); err != nil {
				return true, err
			}
		}
	}
	return found, nil
}
