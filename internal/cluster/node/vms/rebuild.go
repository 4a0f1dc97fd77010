// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/disks"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/snapshot"
)

// Rebuild is an import of a snapshot that was made from an archive.
type Rebuild struct {
	Request client.ImportRequest
	Header  snapshot.Header
	Create  bool   // create the VM; otherwise the snapshot is only stored
	Host    string // on which that is done; empty for this host
}

// CheckRebuild makes the checks of the later steps early, before the snapshot exists. It also refuses a new VM that could not start.
func (cr *Creator) CheckRebuild(ctx context.Context, s *registry.Snapshot, r Rebuild) error {
	_, plan, err := cr.planRebuild(ctx, r, &client.Imported{VM: r.Request.Name})
	if err != nil || plan == nil || !plan.start {
		return err
	}
	need, self := plan.vm.Spec.Memory+cluster.DefaultPolicy().Overhead, cmp.Or(r.Host, cr.records.Self())
	if _, heard := s.Alive[self]; heard && observe.RoomOn(s, self) < need {
		return api.Failf(http.StatusConflict, "%s needs %d MiB of memory, and the VMs on %s leave %d MiB: ask another host, offer more with tandem node --memory, or add --start=false", plan.vm.Name, need>>20, self, observe.RoomOn(s, self)>>20)
	}
	return nil
}

func (cr *Creator) planRebuild(ctx context.Context, r Rebuild, done *client.Imported) (*snapshots.Definition, *importPlan, error) {
	if !etcd.ValidName(done.VM) {
		return nil, nil, api.Refuse("%.80q is not a valid name for a VM: use at most 63 letters, digits, '-', '_' and '.'", done.VM)
	}
	d, err := cr.importedDefinition(r.Header, done.VM)
	if err != nil || !r.Create {
		return d, nil, err
	}
	_, s, err := cr.records.Load(ctx)
	if err != nil {
		return nil, nil, err
	}
	old, _ := s.VM(done.VM)
	replaces := done.VM == r.Header.VM && observe.HasOnlyDefinition(s, old)
	if replaces {
		s.VMs = slices.DeleteFunc(slices.Clone(s.VMs), old.Is)
	}
	if err := observe.CheckFree(s, done.VM); err != nil {
		return nil, nil, err
	}
	plan, err := cr.planImport(ctx, s, r.Request, done, d, r.Header)
	if err == nil && replaces { // It stays the same VM, so it keeps the secrets and the agents that were recovered with it.
		plan.vm.Made, plan.vm.Revision, plan.vm.Succession = old.Made, old.Revision+1, old.Succession
	}
	return d, plan, err
}

// KeepRebuilt stores the snapshot, which lies unpacked in a directory.
func (cr *Creator) KeepRebuilt(ctx context.Context, r Rebuild, dir string) error {
	d, err := cr.importedDefinition(r.Header, r.Request.Name)
	if err != nil {
		return err
	}
	return local.RetryWhile(ctx, records.Silent, func() error { // the work before it may have taken hours
		return cr.transfer.KeepUnpacked(ctx, &snapshot.Import{Header: r.Header}, dir, d, &client.Imported{VM: r.Request.Name, Snapshot: r.Header.Snapshot})
	})
}

// PlanRebuilt returns the new VM and its job, for EnterImported.
func (cr *Creator) PlanRebuilt(ctx context.Context, r Rebuild) (v registry.VM, f disks.Job, warnings []string, err error) {
	done := client.Imported{VM: r.Request.Name}
	_, plan, err := cr.planRebuild(ctx, r, &done)
	if err != nil {
		return v, f, nil, err
	}
	return plan.vm, plan.job(r.Header.Snapshot), done.Warnings, nil
}

// FreeSnapshotName returns name, or the next later name that is free. The name of a snapshot that is still being deleted is not free.
func (cr *Creator) FreeSnapshotName(ctx context.Context, vm, name string) (string, error) {
	marks, err := cr.catalog.ReadMarks(ctx, vm)
	if err != nil {
		return "", err
	}
	for ; ; name = snapshot.Name(uint64(snapshot.Time(name).Add(time.Millisecond).UnixMilli())) {
		deleted, _ := marks.Of(vm, name)
		switch _, err := cr.catalog.FindSnapshot(ctx, vm, name); {
		case client.Missing(err) && !deleted:
			return name, nil
		case err != nil && !client.Missing(err):
			return "", err
		}
	}
}
