// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"context"
	"fmt"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// moveTime is how long a move may take before it is given up: a clone of a large guest
// over a slow network, tried again after a failure.
const moveTime = 15 * time.Minute

// checkMove refuses a move that cannot be made now. A primary that is starting or taking over is moved once it runs.
func (pl *Planner) checkMove(s *registry.Snapshot, v registry.VM, q client.MoveRequest) error {
	in := observe.InstanceOf(s, v)
	to, known := s.Node(q.To)
	_, up := s.Alive[q.To]
	switch {
	case observe.Roles[q.Role] == cluster.NoRole:
		return api.Refuse("role %q: choose primary or backup", q.Role)
	case v.Deleted || !v.Power || in.Primary.State != cluster.Running && in.Primary.State != cluster.Starting:
		return api.Refuse("%s is not running: start it, then move it", v.Name)
	case !known:
		return api.NotFound("node", q.To)
	case to.Witness:
		return api.Refuse("%s is a witness: it runs no VMs", q.To)
	case !up:
		return api.Refuse("%s is unreachable: bring it back, or choose another host", q.To)
	case to.Evacuation != "" || to.Cordoned:
		return api.Refuse("%s is evacuated or cordoned: run tandem cluster restore %s, or choose another host", q.To, q.To)
	case q.Role == observe.RoleBackup && !v.FT:
		return api.Refuse("%s has no backup: run tandem ft enable %s", v.Name, v.Name)
	case in.Primary.Host == q.To && q.Role == observe.RoleBackup:
		return api.Refuse("the primary is on %s: choose another host, or move the primary", q.To)
	case in.Primary.Host == q.To, in.BackupOn(q.To) != cluster.NoCopy && q.Role == observe.RoleBackup:
		return api.Refuse("the %s is on %s already", q.Role, q.To)
	case q.From != "" && (q.Role != observe.RoleBackup || in.BackupOn(q.From) == cluster.NoCopy):
		return api.Refuse("%s has no backup on %.64s to move: tandem ft status %s lists its backups", v.Name, q.From, v.Name)
	}
	return observe.CheckArrived(s, v)
}

// EndMoves records the outcome of the moves of the VMs whose primary is here.
func (pl *Planner) EndMoves(ctx context.Context, c *etcd.Client, s *registry.Snapshot, d cluster.Decision, o cluster.Observed) {
	instances, statuses := map[string]cluster.Instance{}, map[string]cluster.Status{}
	for _, in := range o.VMs {
		instances[in.VM] = in
	}
	for _, st := range d.VMs {
		statuses[st.VM] = st
	}
	for _, v := range s.VMs {
		if v.Move == nil || v.Move.Ended() || s.Claims[v.Name].Node != pl.records.Self() {
			continue
		}
		_, up := s.Alive[v.Move.To]
		m := outcomeOf(*v.Move, v.Power && !v.Deleted, instances[v.Name], statuses[v.Name], up, time.Now())
		if !m.Ended() {
			continue
		}
		v.Move = &m
		v.Revision++
		if c.SaveVM(ctx, s, v) != nil {
			continue // changed meanwhile: the next look decides
		}
		text := fmt.Sprintf("the %s is now on %s, as requested", m.Role, m.To)
		if m.Over != "" {
			text = fmt.Sprintf("the move of the %s to %s was abandoned: %s", m.Role, m.To, m.Over)
		}
		pl.records.Event(ctx, c, v.Name, "moved", s.Claims[v.Name].Epoch, "%s", text)
	}
}

// outcomeOf returns a move with its outcome, if it has ended. on says whether the VM should run, because no copy may seem to
// run during a handover.
func outcomeOf(m client.Move, on bool, in cluster.Instance, st cluster.Status, up bool, now time.Time) client.Move {
	primary := m.Role == observe.RolePrimary
	switch {
	case primary && in.Primary.Host == m.To && in.Primary.State == cluster.Running,
		!primary && in.BackupOn(m.To) == cluster.Protected && st.Backups <= max(st.Wanted, 1):
		m.Done = true
	case !on, in.Primary.State == cluster.PoweredOff:
		m.Over = "the VM is no longer running"
	case !primary && in.Primary.Host == m.To:
		m.Over = "the primary moved to that host"
	case !up:
		m.Over = "that host is unreachable: bring it back, or choose another"
	case in.FailedOn == m.To && in.Failures > 0 && int64(in.FailedAt) >= m.Since:
		m.Over = "the copy on that host failed; tandem events shows why"
	case st.Hold == cluster.NoHost:
		m.Over = "that host is not suitable: " + st.Fit.String()
	case (in.BackupOn(m.To) == cluster.Syncing || in.BackupOn(m.To) == cluster.Protected) && in.Replicated: // large disks may take hours
	case now.Sub(time.Unix(m.Since, 0)) > moveTime:
		m.Over = fmt.Sprintf("it did not finish within %v", moveTime)
	}
	return m
}
