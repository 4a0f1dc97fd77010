// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"time"

	"tandem/host/snapshot"
	"tandem/registry"
)

// snapshotForClone takes the temporary snapshot of a running VM from which a clone's disks are
// filled. Its mark keeps hosts from copying it, and has them remove it once the clone's filling has
// ended in any way. Meanwhile that filling shows the progress of the snapshot.
func (n *Node) snapshotForClone(ctx context.Context, of string, clone registry.VM, filling registry.Filling) (SnapshotInfo, error) {
	number := uint64(time.Now().UnixMilli())
	c, err := n.connected()
	if err == nil {
		err = c.SaveSnapshotMark(ctx, registry.SnapshotMark{VM: of, Snapshot: snapshot.Name(number), Clone: clone.Name, CloneMade: clone.Made})
	}
	if err != nil {
		return SnapshotInfo{}, err
	}
	filling.From = "the disks of " + of + ", first to a temporary snapshot"
	var reported time.Time
	return n.takeSnapshot(ctx, of, number, func(p snapshot.Progress) {
		if p.Total > 0 && time.Since(reported) >= time.Second {
			reported, filling.Done, filling.Size = time.Now(), p.Done, p.Total
			_ = n.tell(ctx, clone, filling) // If the clone was deleted, the next step finds that out.
		}
	})
}
