// SPDX-License-Identifier: Apache-2.0

package snapshots

import (
	"context"
	"net/url"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
)

// Snapshots are stored under their VM's name, and outlive the VM. A new VM of that name notes in its record which snapshots were
// there before it. Their times can't tell, because an imported snapshot is older than its VM too.

// Former returns the snapshots that any host has under the name of a VM that is about to be created, apart from the one
// that it is made from.
func (ct *Catalog) Former(ctx context.Context, vm, madeFrom string) ([]string, error) {
	c, err := ct.records.Connected()
	if err != nil {
		return nil, err
	}
	reported, err := c.Inventories(ctx)
	if err != nil {
		return nil, err
	}
	here, _ := ct.Inventory() // the last report stands in for it
	names := slices.Clone(here[vm])
	for _, has := range reported {
		names = append(names, has[vm]...)
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == madeFrom }), nil
}

// Adopt makes a snapshot one of the VM's own, because somebody has imported it for that VM.
func (ct *Catalog) Adopt(ctx context.Context, vm, name string) error {
	if v, _ := ct.records.Newest().VM(vm); !slices.Contains(v.FormerSnapshots, name) {
		return nil
	}
	_, err := ct.records.Change(ctx, vm, func(v *registry.VM) {
		v.FormerSnapshots = slices.DeleteFunc(slices.Clone(v.FormerSnapshots), func(former string) bool { return former == name })
	})
	return err
}

// CheckOwn refuses a snapshot of an earlier VM of the same name.
func CheckOwn(v registry.VM, name string) error {
	if !slices.Contains(v.FormerSnapshots, name) {
		return nil
	}
	return api.Refuse("the snapshot %s is of an earlier VM that was also called %s: to make a VM from it, run tandem snapshot export %[2]s %[1]s FILE "+
		"and tandem snapshot import FILE --name NEW", name, v.Name)
}

// List asks all hosts that answer for a VM's snapshots, and returns the oldest first. With former=yes it includes those of
// earlier VMs of that name.
func (ct *Catalog) List(ctx context.Context, name string, query url.Values) ([]client.SnapshotInfo, error) {
	list, err := ct.allSnapshots(ctx, name)
	if err != nil {
		return nil, err
	}
	v, _ := ct.records.Newest().VM(name)
	for i := range list {
		list[i].Former = slices.Contains(v.FormerSnapshots, list[i].Name)
	}
	return slices.DeleteFunc(list, func(s client.SnapshotInfo) bool { return s.Former && query.Get("former") != "yes" }), nil
}

// DeletedVMs names the VMs that no longer exist, and of which some host has a snapshot.
func (ct *Catalog) DeletedVMs(ctx context.Context) ([]string, error) {
	marks, err := ct.ReadMarks(ctx, "")
	if err != nil {
		return nil, err
	}
	reported, err := marks.Client.Inventories(ctx)
	if err != nil {
		return nil, err
	}
	if here, err := ct.Inventory(); err == nil { // or else the last report stands in for it
		reported[ct.records.Self()] = here
	}
	names := []string{}
	for _, has := range reported {
		for vm, list := range has {
			kept := func(name string) bool { deleted, _ := marks.Of(vm, name); return !deleted }
			if _, exists := marks.View.VM(vm); !exists && slices.ContainsFunc(list, kept) {
				names = append(names, vm)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}
