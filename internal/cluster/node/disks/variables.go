// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"context"
	"path/filepath"

	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/snapshot"
)

// A VM's replicas keep its UEFI variables in etcd themselves (package process). The daemon copies them
// whenever it copies the VM's disks: into a snapshot, out of one, and to a clone.

// fillVariables gives a VM the variables that belong to the disks that it is filled from, in the epoch of the job.
func (fl *Filler) fillVariables(ctx context.Context, v registry.VM, f Job, epoch uint64) (err error) {
	var flash []byte
	switch {
	case f.Of == "" || !v.Spec.PCFirmware:
		return nil
	case f.Snapshot != "":
		flash, err = snapshot.ReadVariables(filepath.Join(fl.local.SnapshotsOf(f.Of), f.Snapshot))
	default:
		flash, err = fl.records.StoredFlash(ctx, f.Of)
	}
	if err != nil {
		return err
	}
	return fl.records.Retry(ctx, func(c *etcd.Client, _ *registry.Snapshot) error {
		return c.SaveVariables(ctx, v.Name, epoch, registry.PackVariables(flash))
	})
}
