// SPDX-License-Identifier: Apache-2.0

package tasks

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"tandem/internal/base/atomicfile"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/registry"
)

// dirPrefix begins the names of the directories in which tasks keep their files. No VM's name begins with a dot.
const dirPrefix = ".task-"

var dirParents = []string{local.DisksDir, local.SnapshotsDir}

// Dir returns the task's own directory in local.DisksDir or local.SnapshotsDir. It lasts until the task ends or leaves this host.
func (r *Run) Dir(parent string) string {
	return filepath.Join(r.runner.local.State, parent, dirPrefix+r.ID)
}

// EmptyDir creates the directory that Dir returns, and removes whatever an earlier attempt has left in it.
func (r *Run) EmptyDir(parent string) (string, error) {
	dir := r.Dir(parent)
	return dir, errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700), atomicfile.SyncDir(filepath.Dir(dir)))
}

// removeDirs removes a task's directories. It does not wait for a drive that hangs, because a task that moves a VM away from
// that drive must be able to end.
func (rn *Runner) removeDirs(id string) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		for _, parent := range dirParents {
			if err := os.RemoveAll(filepath.Join(rn.local.State, parent, dirPrefix+id)); err != nil {
				rn.local.Log.Warn("could not remove the files of a task", "err", err)
			}
		}
	}()
	select {
	case <-done:
	case <-time.After(local.FindTime):
	}
}

// sweepDirs removes the files of tasks that have ended or moved while no daemon ran here.
func (rn *Runner) sweepDirs(ctx context.Context) {
	for _, parent := range dirParents {
		entries, _ := os.ReadDir(filepath.Join(rn.local.State, parent))
		_ = rn.records.Retry(ctx, func(_ *etcd.Client, s *registry.Snapshot) error { // it fails only when the daemon stops
			for _, e := range entries {
				id, isTaskDir := strings.CutPrefix(e.Name(), dirPrefix)
				if t, _ := s.Task(id); isTaskDir && t.Host != rn.records.Self() {
					rn.removeDirs(id)
				}
			}
			return nil
		})
	}
}
