// SPDX-License-Identifier: Apache-2.0

package node

import (
	"testing"

	"tandem/client"
)

// A clone gets its own copy of a disk that its original shares with other VMs.
func TestCloneCopiesSharedDisk(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	d.must(d.Create(ctx, client.CreateRequest{Name: "web", Spec: client.Spec{Image: d.image("image"), CPUs: 1, Memory: 64 << 20,
		Disks: []client.Disk{client.Disk(d.at + "web,writers=many")}, Sizes: []uint64{2 << 20}}}))
	d.holds("web", "image")
	d.must(d.Clone(ctx, "web", client.CloneRequest{Name: "shop"}))
	v, err := d.VM(ctx, "shop")
	if d.must(err); v.Spec.Disks[0] != client.Disk(d.at+"shop") {
		t.Fatalf("the clone has the disk %s", v.Spec.Disks[0])
	}
	d.holds("shop", "image")
}
