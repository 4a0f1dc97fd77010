// SPDX-License-Identifier: Apache-2.0

package node

import (
	"archive/zip"
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
)

// pcSpec is a VM with firmware that is never run.
func (d *storeBed) pcSpec() client.Spec {
	var firmware bytes.Buffer
	z := zip.NewWriter(&firmware)
	_, err := z.Create("bios-256k.bin")
	path := filepath.Join(d.t.TempDir(), "firmware")
	d.must(err, z.Close())
	d.must(os.WriteFile(path, firmware.Bytes(), 0o600))
	return client.Spec{Firmware: path, CPUs: 1, Memory: 64 << 20}
}

// A drive keeps its bus when its disk is detached, replaced or cloned, and the VM needs the newest machine for it.
func TestDrivesKeepTheirBuses(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	spec := d.pcSpec()
	spec.Disks = append([]client.Disk{client.Disk(d.at + "root,bus=nvme"), client.Disk(d.at + "data,bus=sata")}, slices.Repeat([]client.Disk{client.EmptyDrive}, 14)...)
	spec.Sizes = append([]uint64{1 << 20, 1 << 20}, make([]uint64, 14)...)
	d.must(d.Create(ctx, client.CreateRequest{Name: "db", Spec: spec}))
	d.filled("db")
	d.must(d.Detach(ctx, "db", client.DetachRequest{Slot: 1}))
	d.refused(d.Attach(ctx, "db", client.AttachRequest{Disk: "replicated,bus=nvme", Bytes: 1 << 20}), "the bus of its drive")
	d.must(d.Attach(ctx, "db", client.AttachRequest{Disk: client.Disk(d.at + "data")}))
	d.must(d.Clone(ctx, "db", client.CloneRequest{Name: "copy"}))
	for _, name := range []string{"db", "copy"} {
		s := vmspec.Parse(d.filled(name).Spec)
		if s.Disks[0].Options().Bus != "nvme" || s.Disks[1].Options().Bus != "sata" || s.Disks[1].IsEmpty() {
			t.Errorf("%s has the disks %q", name, s.Disks)
		}
	}
	spec.Disks = []client.Disk{"replicated,bus=ide"}
	d.refused(d.Create(ctx, client.CreateRequest{Name: "ide", Spec: spec}), "choose virtio, nvme or sata")
	spec.Disks, spec.Sizes, spec.Kernel, spec.Firmware = []client.Disk{"empty,bus=sata"}, nil, spec.Firmware, ""
	d.refused(d.Create(ctx, client.CreateRequest{Name: "risc", Spec: spec}), "only virtio devices")
}
