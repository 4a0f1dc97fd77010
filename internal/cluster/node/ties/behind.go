// SPDX-License-Identifier: Apache-2.0

package ties

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/host/control"
)

// A server that still answers on the LAN well after its backup began to wait was only cut off, so its primary has most likely
// continued. If that server fails later, confirming that it is off must not bring the old backup to life.

// outliveTime is longer than an answer on the LAN counts as fresh.
const outliveTime = 8 * time.Second

// NewLookout returns the pass that notes which backups were left behind. running is health.Monitor.StillRunning.
func (k *Keeper) NewLookout(running func(machines []string) []string) func(context.Context) error {
	waiting := map[string]time.Time{} // by token
	return func(context.Context) (err error) {
		s, before := k.records.Newest(), waiting
		waiting = map[string]time.Time{}
		for _, p := range k.table.Replicas() {
			cl, grace := s.Claims[p.VM], outliveTime
			if !cl.Reserved || cl.Owner == p.Token || p.Status.State != control.Claiming || k.isLeftBehind(p) {
				continue
			}
			if trouble, _ := s.FenceTrouble(cl.Node); trouble == "" {
				grace += PromiseTime
			}
			waiting[p.Token] = cmp.Or(before[p.Token], time.Now())
			if waited := time.Since(waiting[p.Token]); waited > grace && waited < 2*grace && len(running([]string{cl.Node})) > 0 { // later, it may have rebooted
				k.local.Log.Warn("the primary's server is only cut off, so this backup falls behind", "vm", p.VM, "host", cl.Node)
				err = errors.Join(err, os.WriteFile(k.behindFile(p), nil, 0o600))
			}
		}
		return err
	}
}

// behindFile is removed together with the other notes of the process.
func (k *Keeper) behindFile(p processes.Replica) string {
	return filepath.Join(k.local.Run, local.NotesDir, p.VM, "left-behind")
}

func (k *Keeper) isLeftBehind(p processes.Replica) bool {
	_, err := os.Stat(k.behindFile(p))
	return err == nil
}
