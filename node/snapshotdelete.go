// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"io/fs"
	"net/http"
	"os"
	"slices"
	"time"

	"tandem/api"
	"tandem/etcd"
	"tandem/host/snapshot"
	"tandem/registry"
)

// A snapshot is deleted by marking it in etcd (registry.SnapshotMark). From then on no host lists
// or copies it. Each host removes its files and signs the mark, and the last one removes the mark.

// readMarksEvery is how often a host reads the marks.
const readMarksEvery = 2 * time.Second

func (n *Node) deleteSnapshot(r *http.Request) (any, error) {
	at, err := n.findSnapshot(r.Context(), r.PathValue("name"), r.PathValue("snapshot"))
	if err != nil {
		return nil, err
	}
	return struct{}{}, n.dropSnapshot(r.Context(), r.PathValue("name"), at)
}

// dropSnapshot deletes a snapshot. The copies on hosts that answer are gone when it returns.
func (n *Node) dropSnapshot(ctx context.Context, vm string, at SnapshotInfo) error {
	c, s, err := n.look(ctx)
	if err != nil {
		return err
	}
	if err := c.SaveSnapshotMark(ctx, registry.SnapshotMark{VM: vm, Snapshot: at.Name}); err != nil {
		return err
	}
	for _, peer := range n.snapshotPeers(s) {
		if !slices.Contains(at.Hosts, peer.Name) {
			continue
		}
		by := n.peerClient(peer, orderTime)
		if err := n.askPeer(ctx, by, peer, "DELETE", snapshotPath(vm, at.Name), nil, nil); err != nil {
			n.opt.Log.Info("a host will remove its copy of a snapshot later", "host", peer.Name, "vm", vm, "snapshot", at.Name, "err", err)
		}
		by.CloseIdleConnections()
	}
	return n.removeSnapshot(vm, at.Name)
}

// deleteSnapshotHere marks the snapshot too, because an older daemon knows of one copy only.
func (n *Node) deleteSnapshotHere(r *http.Request) (any, error) {
	vm, name, err := snapshotIn(r)
	if err != nil {
		return nil, err
	}
	c, err := n.connected()
	if err == nil {
		err = c.SaveSnapshotMark(r.Context(), registry.SnapshotMark{VM: vm, Snapshot: name})
	}
	if err != nil {
		return nil, err
	}
	if err := n.removeSnapshot(vm, name); err != nil {
		return nil, api.Fail(http.StatusConflict, err)
	}
	return struct{}{}, nil
}

// removeSnapshot removes this host's copy, if it has one.
func (n *Node) removeSnapshot(vm, name string) error {
	err := snapshot.Delete(n.snapshotsOf(vm), name)
	if err != nil && !errors.Is(err, snapshot.ErrMissing) && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Remove(n.definitionPath(vm, name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// snapshotMarks are the marks of some snapshots, and a view of the cluster that is newer than they are.
type snapshotMarks struct {
	list   []registry.SnapshotMark
	client *etcd.Client
	view   *registry.Snapshot
}

// readMarks reads the marks of a VM's snapshots, or those of all VMs if vm is empty.
func (n *Node) readMarks(ctx context.Context, vm string) (m snapshotMarks, err error) {
	c, err := n.connected()
	if err != nil {
		return m, err
	}
	m.list, err = c.SnapshotMarks(ctx, vm)
	if err != nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		return m, n.votes.explain(err)
	}
	m.client, m.view, err = n.look(ctx)
	return m, err
}

// of reports whether a snapshot is deleted, or else is only kept until a clone is made.
func (m snapshotMarks) of(vm, name string) (deleted, temporary bool) {
	for _, mark := range m.list {
		if mark.VM == vm && mark.Snapshot == name {
			return m.view.Deleted(mark), !m.view.Deleted(mark)
		}
	}
	return false, false
}

// sweepSnapshots removes this host's copies of deleted snapshots.
func (n *Node) sweepSnapshots(ctx context.Context) error {
	c, err := n.connected()
	if err != nil {
		return err
	}
	if marks, err := c.SnapshotMarks(ctx, ""); err != nil || len(marks) == 0 { // the usual case needs no more
		return err
	}
	n.snaps.installing.Lock()
	defer n.snaps.installing.Unlock()
	marks, err := n.readMarks(ctx, "")
	for _, m := range marks.list {
		if err == nil && marks.view.Deleted(m) {
			if err := n.sweep(ctx, marks, m); err != nil && !errors.Is(err, etcd.ErrChanged) {
				n.opt.Log.Warn("a deleted snapshot can't be removed yet", "vm", m.VM, "snapshot", m.Snapshot, "err", err)
			}
		}
	}
	return err
}

func (n *Node) sweep(ctx context.Context, marks snapshotMarks, m registry.SnapshotMark) error {
	signed := slices.Contains(m.Removed, n.set.Name)
	if !signed {
		if now := n.snapshotUnderWay(m.VM); now != nil && now.Name == m.Snapshot && now.State == SnapshotTaking {
			return nil // its files are still to come
		}
		n.snaps.cancelFetch(snapshotID{m.VM, m.Snapshot})
		if err := n.removeSnapshot(m.VM, m.Snapshot); err != nil {
			return err
		}
		m.Clone, m.Removed = "", append(m.Removed, n.set.Name)
	}
	pending := func(h registry.Node) bool { return !h.Witness && !slices.Contains(m.Removed, h.Name) }
	switch {
	case !slices.ContainsFunc(marks.view.Nodes, pending):
		return marks.client.DropSnapshotMark(ctx, m)
	case !signed:
		return marks.client.SaveSnapshotMark(ctx, m)
	}
	return nil
}
