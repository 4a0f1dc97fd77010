// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"path/filepath"

	"tandem/etcd"
	"tandem/host/snapshot"
	"tandem/registry"
)

// A VM's replicas keep its UEFI variables in etcd themselves (package process). The daemon copies them
// whenever it copies the VM's disks: into a snapshot, out of one, and to a clone.

// storedFlash returns the flash of a VM that is off, or nil if it has none.
func (n *Node) storedFlash(ctx context.Context, vm string) ([]byte, error) {
	c, err := n.connected()
	if err != nil {
		return nil, err
	}
	packed, err := c.Variables(ctx, vm)
	if err != nil {
		return nil, err
	}
	return packed.Flash()
}

// fillVariables gives a VM the variables that belong to the disks that it is filled from, in the epoch of the filling.
func (n *Node) fillVariables(ctx context.Context, v registry.VM, f filling, epoch uint64) (err error) {
	var flash []byte
	switch {
	case f.Of == "" || !bootsPCFirmware(v.Spec):
		return nil
	case f.Snapshot != "":
		flash, err = snapshot.ReadVariables(filepath.Join(n.snapshotsOf(f.Of), f.Snapshot))
	default:
		flash, err = n.storedFlash(ctx, f.Of)
	}
	if err != nil {
		return err
	}
	return n.retry(ctx, func(c *etcd.Client, _ *registry.Snapshot) error {
		return c.SaveVariables(ctx, v.Name, epoch, registry.PackVariables(flash))
	})
}

// backUpVariables returns the variables of all VMs that have any, by name.
func (n *Node) backUpVariables(ctx context.Context, vms []registry.VM) (all map[string]registry.Variables, err error) {
	c, err := n.connected()
	if err != nil {
		return nil, err
	}
	for _, v := range vms {
		if !bootsPCFirmware(v.Spec) {
			continue
		}
		if all == nil {
			all = map[string]registry.Variables{}
		}
		if all[v.Name], err = c.Variables(ctx, v.Name); err != nil {
			return nil, err
		}
	}
	return all, nil
}
