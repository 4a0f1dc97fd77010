// SPDX-License-Identifier: Apache-2.0

package cluster

import "slices"

// This file plans for a VM that has, or can have, several backups. Every move has the same two steps.
// First the VM gets one backup more than it should have. Then the copy that must leave is removed: a
// backup by StopBackup, the primary by SwapRoles. Nothing is remembered between the steps. A VM with too
// many backups loses the copy that has the best reason to leave.

// MaxBackups is the most backups that a VM can ask for. It has one more during a move.
const MaxBackups = 2

// backup is a backup during one Plan.
type backup struct {
	Copy
	host int // or none
}

// Backups returns Backup, if there is one, and More.
func (in *Instance) Backups() []Copy {
	if in.Backup.State == NoCopy {
		return in.More
	}
	return append([]Copy{in.Backup}, in.More...)
}

// Copies returns the primary, the backups and the next copy. Some of them may be NoCopy.
func (in *Instance) Copies() []Copy {
	return append(append([]Copy{in.Primary, in.Backup}, in.More...), in.Next)
}

// BackupOn returns the state of the backup on a host.
func (in *Instance) BackupOn(host string) CopyState {
	for _, c := range in.Backups() {
		if c.Host == host {
			return c.State
		}
	}
	return NoCopy
}

// Count returns the number of backups that are in one of the states.
func (in *Instance) Count(states ...CopyState) (n int) {
	for _, c := range in.Backups() {
		if slices.Contains(states, c.State) {
			n++
		}
	}
	return n
}

// backupsWanted is the number of backups that the VM should have.
func (v *vm) backupsWanted() int {
	if v.want == nil || !v.want.FT {
		return 0
	}
	return max(v.want.Backups, 1)
}

// hasSeveralBackups reports whether the VM has or can have several backups, so that this file plans for it.
func (v *vm) hasSeveralBackups() bool {
	if len(v.live) != 1 {
		return len(v.live) > 1
	}
	return v.want.FT || v.live[0].Copy != v.in.Backup
}

func (v *vm) hasBackupOn(host int) bool {
	return host != none && slices.ContainsFunc(v.live, func(b backup) bool { return b.host == host })
}

// contested reports whether a copy other than the primary is heard, and so may still take over.
func (p *planner) contested(v *vm) bool {
	return slices.ContainsFunc(v.in.Copies()[1:], p.heard) || slices.ContainsFunc(v.in.Claimants, p.reachable)
}

// decideSeveral returns the level of the VM's need. What to do is left to actSeveral, because it
// depends on the room that is left.
func (p *planner) decideSeveral(v *vm) (level, bool) {
	for _, b := range v.live {
		if b.Host == v.in.Primary.Host || !v.want.FT {
			v.subject = b
			if v.want.FT {
				return v.need(ending, StopBackup, HostShared)
			}
			return v.need(ending, StopBackup, Asked)
		}
	}
	if v.in.Regrouping || v.in.Count(Cloning, Syncing) > 0 {
		return p.hold(v, InProgress, "")
	}
	v.status.SharedDomain = slices.ContainsFunc(v.live, func(b backup) bool { return p.sharesDomain(v, b) })
	switch {
	case len(v.live) < v.backupsWanted():
		return v.need(reinforcing, AddBackup, BackupMissing)
	case len(v.live) == v.backupsWanted() && slices.ContainsFunc(v.live, func(b backup) bool { return !p.isUp(b.host) }):
		return 0, false // the primary hears that backup, but a move also needs its host to be up
	}
	_, cause := p.hostToLeave(v)
	switch {
	case len(v.live) > v.backupsWanted(), cause == Asked, cause == HostEvacuated, cause == LabelMissing, cause == HostUnfit:
		return v.need(evacuating, AddBackup, cause)
	case cause != 0:
		return v.need(repairing, AddBackup, cause)
	}
	return 0, false
}

func (p *planner) isUp(host int) bool { return host != none && p.sites[host].State == Up }

// sharesDomain reports whether another copy of the VM is in a backup's failure domain.
func (p *planner) sharesDomain(v *vm, b backup) bool {
	return b.host != none && p.inDomainOf(v.hostsWithout(b.host), b.host)
}

// hostsWithout returns the hosts of the VM's primary and backups, except one.
func (v *vm) hostsWithout(except int) []int {
	list := []int{v.primary}
	for _, b := range v.live {
		list = append(list, b.host)
	}
	return slices.DeleteFunc(list, func(i int) bool { return i == except || i == none })
}

// hostToLeave returns the host that a copy should leave, and why. The cause is 0 if all copies can stay.
func (p *planner) hostToLeave(v *vm) (int, Cause) {
	worst := p.worstBackup(v)
	asked := v.target != none && v.target != v.primary
	switch {
	case asked && v.want.Move == PrimaryRole:
		return v.primary, Asked
	case asked && !v.hasBackupOn(v.target):
		return worst.host, Asked
	case p.mustLeave(v, worst.host) != 0:
		return worst.host, p.mustLeave(v, worst.host)
	case p.mustLeave(v, v.primary) != 0:
		return v.primary, p.mustLeave(v, v.primary)
	case v.conflict:
		return v.primary, GroupShared
	case worst.host != none && p.sites[worst.host].over > 0:
		return worst.host, HostOverfull
	case p.sharesDomain(v, worst):
		return worst.host, DomainShared
	}
	return none, 0
}

// worstBackup returns the backup that has the strongest reason to leave. Among equals, it returns the oldest.
func (p *planner) worstBackup(v *vm) backup {
	reasons := func(b backup) (n int) {
		known := b.host != none
		for _, applies := range []bool{ // the weightiest first
			!known || b.host != v.target,
			v.want.Move == BackupRole && b.Host == v.want.From,
			p.mustLeave(v, b.host) != 0,
			!p.isUp(b.host),
			known && p.sites[b.host].memory < 0,
			p.sharesDomain(v, b),
		} {
			n *= 2
			if applies {
				n++
			}
		}
		return n
	}
	return slices.MaxFunc(v.live, func(a, b backup) int { return reasons(a) - reasons(b) })
}

// successor returns the backup that should take over from a primary that leaves, or none.
func (p *planner) successor(v *vm, cause Cause) int {
	found := none
	for _, b := range v.live {
		switch {
		case !p.isUp(b.host), p.unfit(v, b.host):
		case cause == Asked:
			if b.host == v.target {
				return b.host
			}
		case p.mustLeave(v, b.host) != 0:
		case !v.meets(b.host, false):
			return b.host
		case cause != GroupShared && found == none:
			found = b.host
		}
	}
	return found
}

// actSeveral removes a copy if the VM has one to spare, and otherwise adds one. If none can be added,
// a copy leaves only if an operator insists, or to separate the primaries of an anti-affinity group.
func (p *planner) actSeveral(v *vm) {
	from, cause := p.hostToLeave(v)
	successor := none
	if from == v.primary {
		successor = p.successor(v, cause)
	}
	if len(v.live) > v.backupsWanted() {
		p.remove(v, successor, cause)
		return
	}
	if p.add(v, from, successor, cause) || cause == 0 {
		return
	}
	impossible := v.status.Hold == NoHost
	forced := cause == HostEvacuated && p.sites[from].Evacuation == Force && (impossible || v.status.Hold == BackingOff)
	canLeave := successor != none || from != v.primary
	handsOverAnyway := impossible && successor != none && (cause == Asked || cause == GroupShared)
	if forced && canLeave || handsOverAnyway {
		p.remove(v, successor, cause)
	}
}

// remove hands the VM over to the successor. If there is none, it stops the worst backup.
func (p *planner) remove(v *vm, successor int, cause Cause) {
	v.status.Until = 0
	if successor == none {
		v.subject, v.cause = p.worstBackup(v), max(cause, Asked)
		p.emit(v, StopBackup, none)
		return
	}
	v.subject, v.cause = backup{Copy{p.sites[successor].Name, Protected}, successor}, cause
	p.emit(v, SwapRoles, successor)
	for _, g := range v.groups {
		g.primaries.add(successor)
	}
}

// add plans one more backup: a missing one, or the replacement of the copy on the host from.
func (p *planner) add(v *vm, from, successor int, cause Cause) bool {
	switch until := p.backoff(v.in); {
	case !v.in.Arbiter:
		v.status.Hold = NoClaim
		return false
	case until > p.now:
		v.status.Hold, v.status.Until = BackingOff, until
		return false
	}
	a := &ask{v: v, size: v.size(), version: v.in.Version, beside: v.primary, from: v.primary, only: none, stay: v.hostsWithout(from)}
	switch {
	case cause == Asked && !v.hasBackupOn(v.target):
		a.only, v.cause = v.target, Asked
		if from == v.primary {
			a.stay = []int{} // if the target shares a domain with a backup, that backup moves afterwards
		}
	case len(v.live) < v.backupsWanted():
		a.stay = v.hostsWithout(none)
	case cause == DomainShared, cause == HostOverfull, cause == GroupShared && successor == none:
		a.repair = cause
	}
	if !p.try(v, AddBackup, a) {
		return false
	}
	if from != none && from != v.primary {
		p.sites[from].over -= a.size.Memory + p.policy.Overhead
	}
	return true
}
