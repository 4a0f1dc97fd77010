// SPDX-License-Identifier: Apache-2.0

package emergency

import (
	"errors"
	"os"
	"testing"
	"time"

	"tandem/internal/cluster/node/local"
)

// A daemon ends after its member has become the only voter, and before it has recorded the fork. The next daemon records the
// fork, so the writes that only the lost server has are set aside when that server returns.
func TestInterruptedContinue(t *testing.T) {
	const backupWaits = "cut b; 20s; off a; off w; connect b; 10s"
	for name, c := range map[string]struct{ before, after string }{
		"its backup waits":        {backupWaits, "30s; serving b"},
		"the command is repeated": {backupWaits, "30s; dead b a w; 30s; serving b"},
		"its disks are idle":      {"off b; 20s; off a; off w; on b; 20s", "30s; rescue b"},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, plain(true), func(w *world) {
				w.play(c.before)
				w.interruptContinue("b", "a w")
				w.play(c.after + "; reunite; set-aside 1 0")
			})
		})
	}
}

// interruptContinue runs tandem cluster dead while a server can't save its settings, which is its first step as the only
// voter. It then restarts the daemon.
func (w *world) interruptContinue(server, off string) {
	m := w.Machine(server)
	path := m.StatePath(local.SettingsFile)
	w.must(errors.Join(os.Rename(path, path+".away"), os.MkdirAll(path+"/obstacle", 0o700)))
	w.mayExit.Store(true)
	w.play("try dead " + server + " " + off)
	m.KillDaemon()
	w.mayExit.Store(false)
	w.must(errors.Join(os.RemoveAll(path), os.Rename(path+".away", path)))
	w.Sleep(time.Second)
	m.StartDaemon()
}
