// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"slices"

	"tandem/internal/cluster"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// observeBackups tells the planner about the backups of a VM that has been started.
func observeBackups(s *registry.Snapshot, vm string, in *cluster.Instance) {
	cl, st, copies := s.Claims[vm], s.States[vm], s.Copies[vm]
	primary := copies[cl.Node]
	in.Regrouping = primary.Token == cl.Owner && primary.Regrouping
	var live, ended []cluster.Copy
	for _, b := range st.Orders() {
		switch c := BackupOf(cl, st, b, copies); {
		case c.State == cluster.NoCopy:
		case c.State == cluster.Lost || !IsThere(c):
			ended = append(ended, c)
		default:
			live = append(live, c)
		}
	}
	if all := slices.Concat(live, ended); len(all) > 0 {
		in.Backup, in.More = all[0], all[1:]
	}
	for _, h := range s.Nodes {
		c := copies[h.Name]
		isBackup := c.Alive && c.Token != cl.Owner && c.Role == RoleBackup
		if isBackup && mayClaim(c.State) {
			in.Claimants = append(in.Claimants, h.Name)
		}
	}
}

// Dismissed lists the backups that still run although their orders were withdrawn. The planner has no use for them,
// but their hosts are not free yet. Once the primary has claimed the next epoch, the planner's Instance lists them itself.
func Dismissed(s *registry.Snapshot, in cluster.Instance) (list []cluster.Copy) {
	for _, h := range s.Nodes {
		_, up := s.Alive[h.Name]
		known := slices.ContainsFunc(in.Copies(), func(c cluster.Copy) bool { return c.Host == h.Name })
		c := s.Copies[in.VM][h.Name]
		runsBackup := up && c.Alive && c.Role == RoleBackup
		if runsBackup && !known {
			list = append(list, cluster.Copy{Host: h.Name, State: cluster.Lost})
		}
	}
	return list
}

// mayClaim reports whether a state belongs to a backup that has been activated and is not the primary yet.
func mayClaim(state string) bool {
	return slices.Contains([]string{control.Replaying, control.Draining, control.Claiming, control.Rejoining, control.Fencing}, state)
}

// BackupOf returns the copy that an order stands for. It is NoCopy if a former primary gave the order, and the present primary has
// not kept that backup.
func BackupOf(cl registry.Claim, st registry.State, b registry.Backup, copies map[string]registry.Copy) cluster.Copy {
	named := cl.Names(b.Token)
	if b.Owner != cl.Owner && !named {
		return cluster.Copy{}
	}
	c, p := copies[b.Host], copies[cl.Node]
	out := cluster.Copy{Host: b.Host, State: cluster.Cloning}
	started := c.Token == b.Token // the host's report is about the copy of this order
	neverStarted := !started && !c.Alive && (c.Epoch <= b.Epoch || c.Role == RoleBackup)
	primaryOff := p.Token == cl.Owner && !p.Alive && p.End == control.EndOff
	activated := started && mayClaim(c.State)
	claimsAlone := c.State == control.Claiming && !named && len(st.More) == 0
	stillJoining := b.Additional && !b.Ready && !named
	switch {
	case started && !c.Alive && c.End == control.EndOff:
		out.State = cluster.PoweredOff
	case neverStarted && b.Over == "" && primaryOff:
		out.State = cluster.PoweredOff // the VM was stopped before the backup's host had started the backup
	case started && !c.Alive:
		out.State = cluster.Dead
	case !b.Stands(cl): // the primary goes on without it
		out.State = cluster.Lost
	case activated && stillJoining:
		out.State = cluster.Syncing // until the primary says that the other backups know it
	case activated && !claimsAlone:
		out.State = cluster.Protected // also while it takes over from a lost primary, or rejoins the winner
	case b.Reached, p.Token == cl.Owner && p.State == control.Syncing:
		out.State = cluster.Syncing
	}
	return out
}

// FollowerState returns the state of one backup according to its primary, or "" if the primary does not list it.
func FollowerState(primary control.Status, token string) string {
	for _, f := range primary.Backups {
		if f.Owner == token {
			return f.State
		}
	}
	return ""
}

// OrderOn returns the order that stands for a host.
func OrderOn(s *registry.Snapshot, vm, host string) (registry.Backup, bool) {
	for _, b := range s.States[vm].Standing(s.Claims[vm]) {
		if b.Host == host {
			return b, true
		}
	}
	return registry.Backup{}, false
}
