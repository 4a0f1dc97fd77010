// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/node/stores"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/snapshot"
	"tandem/internal/host/volume"
)

// RestoreSnapshot fills a VM's disks from a snapshot, on a host that has the snapshot. The VM then boots as after a power cut,
// or resumes on that host from the snapshot's memory.
func (fl *Filler) RestoreSnapshot(ctx context.Context, vm, name string, q client.RestoreSnapshotRequest) (registry.VM, error) {
	w := fl.NewFill()
	if q.Stop {
		ctx = api.Confirm(ctx)
	}
	host, err := w.PlanRestore(ctx, vm, name, q)
	if err == nil {
		err = fl.Begin(ctx, w.VM, host, w.Job, func(context.Context) error { return nil })
	}
	if c, lost := fl.records.Connected(); err == nil && lost == nil {
		fl.records.RecordRequest(ctx, c, vm, 0, "restore the snapshot %s", name)
	}
	return w.VM, err
}

// CheckRestorable refuses a VM whose disks must not be replaced. It ignores other tasks that fill the disks, because their
// locks exclude a restore.
func CheckRestorable(s *registry.Snapshot, v registry.VM) error {
	shared := slices.IndexFunc(v.Spec.Disks, volume.Disk.HasManyWriters)
	switch change, pending := v.PendingChange(); {
	case v.Deleted:
		return api.Refuse("%s is being deleted", v.Name)
	case pending:
		return api.Refuse("a change of %s is pending (%v): try again when tandem status no longer shows it", v.Name, change)
	case s.Template(v):
		return observe.CheckStartable(s, v)
	case shared >= 0:
		return api.Refuse("disk %d of %s is shared with other VMs, which would lose their data on it: detach it first", shared, v.Name)
	}
	return observe.CheckDeletable(v)
}

// CheckOtherDisks refuses an invalid value of --other-disks.
func CheckOtherDisks(choice client.OtherDisks) error {
	if !slices.Contains([]client.OtherDisks{"", client.KeepOtherDisks, client.OverwriteOtherDisks}, choice) {
		return api.Refuse("--other-disks %.20q: choose keep or overwrite", choice)
	}
	return nil
}

// PlanRestore makes the Fill a restore of a snapshot, and returns the host for it.
func (w *Fill) PlanRestore(ctx context.Context, vm, name string, q client.RestoreSnapshotRequest) (host string, err error) {
	_, s, v, err := w.filler.records.LoadVM(ctx, vm)
	if err == nil {
		err = cmp.Or(CheckOtherDisks(q.OtherDisks), CheckRestorable(s, v), snapshots.CheckOwn(v, name))
	}
	if err != nil {
		return "", err
	}
	at, err := w.filler.catalog.FindSnapshot(ctx, v.Name, name)
	if err != nil {
		return "", err
	}
	runs := observe.IsOn(s, v)
	lost := []string{fmt.Sprintf("everything that %s has written since the snapshot %s would be lost", v.Name, name)}
	if runs {
		lost = append(lost, v.Name+" is running, and would be powered off")
	}
	if err := api.Gate(ctx, lost...); err != nil {
		return "", err
	}
	if runs && !q.Stop {
		return "", api.Failf(http.StatusConflict, "%s is running: stop it first, or give stop to have it stopped", v.Name)
	}
	w.VM, w.Job = v, Job{Of: v.Name, Snapshot: name, Start: runs || q.Start || q.Resume, Resume: q.Resume, OtherDisks: q.OtherDisks, patch: w.Job.patch}
	for i, disk := range v.Spec.Disks {
		_, _, attached := diskAt(v, i, snapshot.Time(name))
		allowed := attached || q.OtherDisks == client.OverwriteOtherDisks
		if !disk.IsEmpty() && allowed && !stores.ReadOnlyDisk(ctx, disk) {
			w.Job.Slots = append(w.Job.Slots, i)
		}
	}
	if w.Job.patch != nil {
		return w.filler.records.Self(), nil
	}
	host = w.filler.restoreHost(api.WithoutTask(ctx), s, v, at)
	return host, ctx.Err()
}

// resumable refuses a snapshot that has only disks, and no memory.
func resumable(path string) error {
	m, err := snapshot.Open(path)
	if err != nil {
		return api.Refuse("the snapshot %s cannot be resumed: %w", filepath.Base(path), err)
	}
	return m.Close()
}

// restoreHost chooses the host that restores a snapshot. For a VM with replicated disks it prefers a host with current copies,
// because the disks that the snapshot lacks must be current too. That host fetches the snapshot first if necessary.
func (fl *Filler) restoreHost(ctx context.Context, s *registry.Snapshot, v registry.VM, at client.SnapshotInfo) string {
	current := observe.CurrentHosts(s, v)
	if i := slices.IndexFunc(current, func(host string) bool { return slices.Contains(at.Hosts, host) }); i >= 0 {
		return current[i]
	}
	if slices.Contains(current, fl.records.Self()) && fl.transfer.FetchSnapshot(ctx, v.Name, at.Name) == nil {
		return fl.records.Self()
	}
	for _, peer := range fl.records.PeersUp(s) {
		if slices.Contains(current, peer.Name) && fl.transfer.AskToFetch(ctx, peer, v.Name, at.Name) == nil {
			return peer.Name
		}
	}
	return at.Host
}
