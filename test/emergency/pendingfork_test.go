// SPDX-License-Identifier: Apache-2.0

package emergency

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/local"
)

// The fault that has ended one daemon, such as a full drive, is usually still there when systemd starts the next.
func TestPendingForkOutlivesFault(t *testing.T) {
	for name, lasts := range map[string]bool{"control": false, "the fault lasts": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, plain(true), func(w *world) {
				w.play("cut b; 20s; off a; off w; connect b; 10s")
				w.interruptContinue("b", "a w")
				if lasts {
					w.Sleep(200 * time.Millisecond) // the daemon has read its settings, and its member has no leader yet
					m := w.Machine("b")
					path := m.StatePath(local.SettingsFile)
					w.must(errors.Join(os.Rename(path, path+".away"), os.MkdirAll(path+"/obstacle", 0o700)))
					w.mayExit.Store(true)
					w.Sleep(10 * time.Second)
					w.must(errors.Join(os.RemoveAll(path), os.Rename(path+".away", path)))
					m.KillDaemon()
					w.mayExit.Store(false)
					w.Sleep(time.Second)
					m.StartDaemon()
				}
				w.play("30s; serving b; reunite; set-aside 1 0")
			})
		})
	}
}

// A fault that ends the daemon during cluster dead is still told to the operator.
func TestDeadTellsItsFailure(t *testing.T) {
	simulate(t, plain(false), func(w *world) {
		w.play("off a; 30s; busy b")
		w.must(os.MkdirAll(w.Machine("b").StatePath(local.ForkFile, "obstacle"), 0o700)) // as if the drive were full
		w.mayExit.Store(true)
		w.play("refused dead b a: fork.json")
	})
}

// A dry run changes nothing, even if it is refused. An earlier confirmation shows that, because a refused command withdraws it.
func TestRefusedDryRunChangesNothing(t *testing.T) {
	for name, dry := range map[string]bool{"control": false, "dry run": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, plain(true), func(w *world) {
				w.play("off a; off w; 30s; dead b a")
				w.must(w.Machine("b").Ask(func(ctx context.Context, api *client.Client) error {
					_, refusal := api.Dead(ctx, client.DeadRequest{Off: []string{"nobody"}, DryRun: dry})
					plan, err := api.Dead(ctx, client.DeadRequest{Off: []string{"w"}, DryRun: true})
					if refusal == nil || (len(plan.Unconfirmed) == 0) != dry {
						w.Failf("refusal %v, then unconfirmed: %v", refusal, plan.Unconfirmed)
					}
					return err
				}))
			})
		})
	}
}
