// SPDX-License-Identifier: Apache-2.0

package rescue

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/probe"
	"tandem/internal/cluster/specs"
	"tandem/internal/host/control"
)

// A backup that waits without a quorum wins its claim as soon as its server continues alone. But its primary may have had a quorum,
// and gone on. This file ends such a backup first, if its VM has replicated disks: its claim would make the other server's disks stale.

// outlivedAfter is how long a backup must have waited before a sign of life counts, because signs are remembered for a while.
const outlivedAfter = 2 * probe.HeardTime

func waits(p processes.Replica) bool {
	return p.Status.Role == observe.RoleBackup && p.Status.State == control.Claiming
}

// outlivedFile exists while a backup waits that was outlived by its primary's server. It is removed with the other notes of the process.
func (r *Rescuer) outlivedFile(vm string) string {
	return filepath.Join(r.Local.Run, local.NotesDir, vm, "outlived")
}

func (r *Rescuer) isOutlived(vm string) bool {
	_, err := os.Stat(r.outlivedFile(vm))
	return err == nil
}

// NewBackupWatch returns a controller's pass that notes the waiting backups whose primary's server is still heard on the clients'
// network. Where a primary holds the tie-breaker, package tiebreak does that, because it knows how long that primary waits.
func (r *Rescuer) NewBackupWatch() func(context.Context) error {
	since := map[string]time.Time{} // by token
	return func(context.Context) (err error) {
		before := since
		since = map[string]time.Time{}
		for _, p := range r.Table.Replicas() {
			cl := r.Records.Last().Claims[p.VM]
			switch began, has := before[p.Token]; {
			case hearsPrimary(p) && r.isOutlived(p.VM): // it follows the winner of the claim
				err = errors.Join(err, os.Remove(r.outlivedFile(p.VM)))
			case !waits(p) || cl.Reserved || r.isOutlived(p.VM):
			case !has:
				since[p.Token] = time.Now()
			default:
				since[p.Token] = began
				if time.Since(began) > outlivedAfter && len(r.Health.StillRunning([]string{cl.Node})) > 0 {
					r.Local.Log.Warn("the primary's server is only cut off, so this backup may fall behind", "vm", p.VM, "host", cl.Node)
					err = errors.Join(err, os.WriteFile(r.outlivedFile(p.VM), nil, 0o600))
				}
			}
		}
		return err
	}
}

// endOutdatedBackups ends the backups that wait here although their VM is not forecast to continue. The tie-breaker ends those
// that it has left behind.
func (r *Rescuer) endOutdatedBackups(ctx context.Context, forecasts []client.Forecast) error {
	for _, o := range forecasts {
		v, _ := r.Records.Last().VM(o.VM)
		p, here := r.Table.ReplicaOf(o.VM)
		if !here || !waits(p) || r.IsLeftBehind(o.VM) || !specs.MayFork(v.Spec) || o.Fate == client.FateContinues || o.Fate == client.FateRuns {
			continue
		}
		if err := r.Table.Kill(p); err != nil {
			return err
		}
		for limit := time.Now().Add(stepTime); r.Table.HasReplica(o.VM); time.Sleep(100 * time.Millisecond) {
			if time.Now().After(limit) || ctx.Err() != nil {
				return api.Refuse("the outdated backup of %s does not end: check this server's drives, and run the command again", o.VM)
			}
		}
	}
	return nil
}
