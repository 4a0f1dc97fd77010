// SPDX-License-Identifier: Apache-2.0

package node

import (
	"testing"

	"tandem/registry"
)

// A disk is not detached while no copy of it is current, as after a cluster restore that misses a
// host. A disk that only a dead host has may be given up.
func TestDetachNeedsCurrentCopy(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	d.replicatedVM("db", "root", Replicated)
	v := d.filled("db").VM
	d.must(d.Delete(ctx, "db"))
	eventually(t, "db is deleted", func() bool { _, err := d.VM(ctx, "db"); return Missing(err) })
	d.refused(d.Restore(ctx, RestoreRequest{VM: &v, Copies: 2}), "the newest copy is unknown")
	d.refused(d.Detach(ctx, "db", DetachRequest{Slot: 1}), "--from-stale")

	s, err := connect(t, d.state).Load(ctx)
	d.must(err)
	s.Nodes[0].Dead = "confirmed"
	d.must(checkDetach(s, v, string(v.Spec.Disks[1])))
}

// A refusal to attach a disk sends the operator only to hosts that still have it.
func TestAttachNamesHolders(t *testing.T) {
	files := map[string]registry.DiskFiles{"db": {Disks: map[string]registry.DiskFile{testDisk: {}}}}
	s := &registry.Snapshot{Nodes: []registry.Node{{Name: "a"}, {Name: "b"}}, Alive: map[string]registry.Alive{"b": {}}, Storage: map[string]registry.Storage{"a": {VMs: files}}}
	d, detached := &disks{t: t}, registry.DetachedDisk{Disk: testDisk, Hosts: []string{"a", "b"}}
	_, err := new(Node).attachHost(t.Context(), s, registry.VM{Name: "db"}, false, detached)
	d.refused(err, "is on a: start db")
	clear(s.Storage)
	_, err = new(Node).attachHost(t.Context(), s, registry.VM{Name: "db"}, false, detached)
	d.refused(err, "no host of the cluster has")
}
