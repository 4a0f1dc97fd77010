// SPDX-License-Identifier: Apache-2.0

package node

import "testing"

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
	d.must(checkDetach(s, v, v.Spec.Disks[1]))
}
