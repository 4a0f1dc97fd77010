// SPDX-License-Identifier: Apache-2.0

package snapshots

import (
	"cmp"
	"context"
	"encoding/json"

	"tandem/client"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/registry"
)

// The list of snapshots takes its information about work in progress from the tasks.

// describeCopy adds the progress of a second copy to the entry of a snapshot.
func describeCopy(s *registry.Snapshot, vm string, info *client.SnapshotInfo) {
	t, _ := s.FindTask(func(t registry.Task) bool {
		var w copying
		return t.Kind == client.TaskSnapshotCopy && t.VM == vm && json.Unmarshal(t.Work, &w) == nil && w.Name == info.Name
	})
	info.CopyingTo, info.Progress = t.Host, t.Progress
}

// takenByTask returns the snapshot that a task on this host is taking of a VM that is off, or that the newest such task has failed to take.
func (ct *Catalog) takenByTask(ctx context.Context, vm string) *client.SnapshotInfo {
	c, err := ct.records.Connected()
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, peers.PeerTime/4)
	defer cancel()
	all, _ := c.Tasks(ctx) // without etcd, the whole snapshots are still listed
	var newest registry.Task
	for _, t := range all {
		if t.Kind == client.TaskSnapshot && t.VM == vm && t.Began.After(newest.Began) {
			newest = t
		}
	}
	var info client.SnapshotInfo
	switch {
	case json.Unmarshal(newest.Result, &info) != nil || info.Host != ct.records.Self() || info.State != client.SnapshotTaking:
	case newest.State == client.TaskRunning:
		return &info
	case cmp.Or(newest.Outcome, newest.State) == client.TaskFailed:
		info.State, info.Error = client.SnapshotFailed, newest.Error
		return &info
	}
	return nil
}
