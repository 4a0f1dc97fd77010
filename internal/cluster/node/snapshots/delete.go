// SPDX-License-Identifier: Apache-2.0

package snapshots

import (
	"context"
	"errors"
	"io/fs"
	"net/http"
	"os"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/snapshot"
)

// A snapshot is deleted by marking it in etcd (registry.SnapshotMark). From then on no host lists or copies it. Each host removes
// its files and then adds its name to the mark, and the last host removes the mark. So the mark outlasts every copy, and a host
// that was down cannot bring a deleted snapshot back.

// Delete deletes a snapshot at an operator's request.
func (ct *Catalog) Delete(ctx context.Context, vm, name string) (struct{}, error) {
	at, err := ct.FindSnapshot(ctx, vm, name)
	if err != nil {
		return struct{}{}, err
	}
	c, s, err := ct.records.Load(ctx)
	if err != nil {
		return struct{}{}, err
	}
	for _, f := range s.Provisionings {
		inUse := f.Of == vm && f.Snapshot == name && !f.Whole && f.Over == ""
		if t, runs := s.Task(f.Task); runs && inUse {
			return struct{}{}, tasks.Conflict(ctx, t) // it opens the snapshot again in each phase
		}
	}
	if err := api.Gate(ctx, "the snapshot "+name+" of "+vm+" would be lost, on all hosts"); err != nil {
		return struct{}{}, err
	}
	if err := ct.DropSnapshot(ctx, vm, at); err != nil {
		return struct{}{}, err
	}
	ct.records.RecordRequest(ctx, c, vm, 0, "delete the snapshot %s", name) // this also tells the readers of the stream
	return struct{}{}, nil
}

// DropSnapshot deletes a snapshot. The copies on hosts that answer are gone when it returns.
func (ct *Catalog) DropSnapshot(ctx context.Context, vm string, at client.SnapshotInfo) error {
	c, s, err := ct.records.Load(ctx)
	if err != nil {
		return err
	}
	if err := c.SaveSnapshotMark(ctx, registry.SnapshotMark{VM: vm, Snapshot: at.Name}); err != nil {
		return err
	}
	for _, peer := range ct.records.SnapshotPeers(s) {
		if !slices.Contains(at.Hosts, peer.Name) {
			continue
		}
		if err := ct.peers.AskPeer(ctx, peer, peers.OrderTime, "DELETE", client.SnapshotPath(vm, at.Name), nil, nil); err != nil {
			ct.local.Log.Info("a host will remove its copy of a snapshot later", "host", peer.Name, "vm", vm, "snapshot", at.Name, "err", err)
		}
	}
	return ct.removeSnapshot(vm, at.Name)
}

// DropByName is DropSnapshot for a snapshot that may be incomplete, or not exist.
func (ct *Catalog) DropByName(ctx context.Context, vm, name string) error {
	at, _ := ct.FindSnapshot(ctx, vm, name) // without its hosts, they remove it a moment later
	at.Name = name
	return ct.DropSnapshot(ctx, vm, at)
}

// DeleteHere removes this host's copy at another host's request. That host has marked the snapshot.
func (ct *Catalog) DeleteHere(_ context.Context, vm, name string) (struct{}, error) {
	if err := checkNames(vm, name); err != nil {
		return struct{}{}, err
	}
	if err := ct.removeSnapshot(vm, name); err != nil {
		return struct{}{}, api.Fail(http.StatusConflict, err)
	}
	return struct{}{}, nil
}

// removeSnapshot removes this host's copy, if it has one.
func (ct *Catalog) removeSnapshot(vm, name string) error {
	err := snapshot.Delete(ct.local.SnapshotsOf(vm), name)
	if err != nil && !errors.Is(err, snapshot.ErrMissing) && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Remove(ct.definitionPath(vm, name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// SnapshotMarks are the marks of some snapshots, and a view of the cluster that is newer than they are.
type SnapshotMarks struct {
	list   []registry.SnapshotMark
	Client *etcd.Client
	View   *registry.Snapshot
}

// ReadMarks reads the marks of a VM's snapshots, or those of all VMs if vm is empty.
func (ct *Catalog) ReadMarks(ctx context.Context, vm string) (m SnapshotMarks, err error) {
	c, err := ct.records.Connected()
	if err != nil {
		return m, err
	}
	m.list, err = c.SnapshotMarks(ctx, vm)
	if err != nil {
		return m, ct.records.Votes().Explain(err)
	}
	m.Client, m.View, err = ct.records.Load(ctx)
	return m, err
}

// Of reports whether a snapshot is deleted, or else is only kept until a clone is made.
func (m SnapshotMarks) Of(vm, name string) (deleted, temporary bool) {
	for _, mark := range m.list {
		if mark.VM == vm && mark.Snapshot == name {
			return m.View.Deleted(mark), !m.View.Deleted(mark)
		}
	}
	return false, false
}

// SweepSnapshots removes this host's copies of deleted snapshots.
func (ct *Catalog) SweepSnapshots(ctx context.Context) error {
	c, err := ct.records.Connected()
	if err != nil {
		return err
	}
	if marks, err := c.SnapshotMarks(ctx, ""); err != nil || len(marks) == 0 { // Usually there are none, and the records need not be read.
		return err
	}
	ct.snaps.installing.Lock()
	defer ct.snaps.installing.Unlock()
	marks, err := ct.ReadMarks(ctx, "")
	for _, m := range marks.list {
		if err == nil && marks.View.Deleted(m) {
			if err := ct.sweep(ctx, marks, m); err != nil && !errors.Is(err, etcd.ErrChanged) {
				ct.local.Log.Warn("a deleted snapshot can't be removed yet", "vm", m.VM, "snapshot", m.Snapshot, "err", err)
			}
		}
	}
	return err
}

func (ct *Catalog) sweep(ctx context.Context, marks SnapshotMarks, m registry.SnapshotMark) error {
	signed := slices.Contains(m.Removed, ct.records.Self())
	if !signed {
		if now := ct.snapshotUnderWay(m.VM); now != nil && now.Name == m.Snapshot && now.State == client.SnapshotTaking {
			return nil // its files are still to come
		}
		ct.snaps.cancelFetch(snapshotID{m.VM, m.Snapshot})
		if err := ct.removeSnapshot(m.VM, m.Snapshot); err != nil {
			return err
		}
		m.Clone, m.Removed = "", append(m.Removed, ct.records.Self())
	}
	pending := func(h client.Node) bool { return !h.Witness && !slices.Contains(m.Removed, h.Name) }
	switch {
	case !slices.ContainsFunc(marks.View.Nodes, pending):
		return marks.Client.DropSnapshotMark(ctx, m)
	case !signed:
		return marks.Client.SaveSnapshotMark(ctx, m)
	}
	return nil
}
