// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/observe"
	"tandem/internal/cluster/node/specs"
	"tandem/internal/cluster/node/vms"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/rewind"
	"tandem/internal/host/snapshot"
	"tandem/internal/services/archive"
)

// A rewind makes a snapshot of the moment. That is then restored or imported like any other, and deleted.

// rewinding is one rewind.
type rewinding struct {
	*Rewinder
	*job
	request    client.RewindRequest
	source     source
	moment     archive.Moment
	definition definition
	rebuild    vms.Rebuild
	began      time.Time
}

// Rewind begins to make a VM as it was at a moment.
func (rw *Rewinder) Rewind(ctx context.Context, vm string, q client.RewindRequest) (client.ArchiveJob, error) {
	c, s, err := rw.Records.Load(ctx)
	if err == nil {
		err = checkRewind(s, vm, q)
	}
	if err != nil {
		return client.ArchiveJob{}, err
	}
	r := &rewinding{Rewinder: rw, job: &job{of: vm}, request: q, began: time.Now()}
	if r.source, err = sourceOf(ctx, s, vm, q.Moment); err != nil {
		return client.ArchiveJob{}, err
	}
	if r.moment, err = r.source.find(ctx, q.Time, time.Time{}); err != nil {
		return client.ArchiveJob{}, err
	}
	r.state = client.ArchiveJob{VM: cmp.Or(q.As, vm), Time: archive.TimeOf(r.moment.Time)}
	if err := r.plan(ctx); err != nil {
		return client.ArchiveJob{}, err
	}
	r.state.Warnings = r.source.warnings(r.moment)
	begun, err := rw.start(ctx, r.job, r.run)
	if err == nil {
		rw.Records.RecordRequest(ctx, c, vm, 0, "rewind to %s as %s", text(r.moment.Time), begun.VM)
	}
	return begun, err
}

func checkRewind(s *registry.Snapshot, vm string, q client.RewindRequest) error {
	switch _, exists := s.VM(vm); {
	case q.As != "" && q.OtherDisks != "":
		return api.Refuse("--other-disks is only for rewinding the VM itself: leave it out, or --as")
	case q.As != "":
		return observe.CheckFree(s, q.As)
	case !exists:
		return api.Failf(http.StatusNotFound, "there is no VM %.80s: to bring back one that was deleted, add --as %.80s", vm, vm)
	case len(q.Disks) > 0 || len(q.Networks) > 0 || q.FT != nil:
		return api.Refuse("--disk, --network and --ft are for a new VM: add --as NAME, or leave them out")
	case !q.Yes:
		return api.Failf(http.StatusConflict, "this would stop %s and take back everything that it has done since then: add --yes, or use --as NAME for a second VM", vm)
	}
	return nil
}

// plan describes the snapshot and the new VM, and refuses early what can't be done.
func (r *rewinding) plan(ctx context.Context) error {
	q, vm, d := r.request, r.source.vm, &r.definition
	if err := json.Unmarshal(r.moment.Base.Definition, d); err != nil {
		return api.Failf(http.StatusBadGateway, "the archive has an invalid definition of %s: choose another moment", vm)
	}
	d.Spec.Archive = r.source.archive
	r.rebuild = vms.Rebuild{Request: client.ImportRequest{Name: cmp.Or(q.As, vm), Disks: q.Disks, Networks: q.Networks, FT: q.FT, Start: q.Start}, Create: q.As != ""}
	if q.As != "" && q.As != vm {
		if cards := len(vmspec.Cards(d.Spec)); !q.Boot && len(q.Networks) > cards {
			return api.Refuse("%s had %d network cards, and its memory knows no others: give fewer --network, or add --boot", vm, cards)
		}
		r.rebuild.Request.Networks = specs.SecondCards(client.VM{Name: vm, Spec: d.Spec}, q.Networks, !q.Boot)
		d.FT, d.Snapshots, d.Verifying, d.Spec.Archive = false, nil, nil, ""
	}
	sizes := map[int]uint64{}
	for slot := range d.Spec.Disks {
		if size := r.moment.Base.DiskSize(slot); size > 0 {
			sizes[slot] = size
		}
	}
	if err := r.describe(snapshot.HeaderOf(sizes)); err != nil {
		return err
	}
	return r.Creator.CheckRebuild(ctx, r.rebuild)
}

func (r *rewinding) describe(h snapshot.Header) (err error) {
	h.VM, h.Snapshot = r.source.vm, snapshot.Name(uint64(r.moment.Time))
	h.Definition, err = json.Marshal(r.definition.Definition)
	r.rebuild.Header = h
	return err
}

func (r *rewinding) run(ctx context.Context) error {
	defer r.Snapshots.Withhold(r.rebuild.Request.Name)()
	var done client.Imported
	err := r.replay(ctx, r.job, r.source, r.moment, func(j *rewind.Job) error {
		h, result, err := j.Snapshot(ctx)
		if err = cmp.Or(err, r.describe(h)); err != nil {
			return err
		}
		r.rebuild.Dir, r.rebuild.Resume = j.Dir, !r.request.Boot && !result.Off
		if r.request.As == r.source.vm && (!result.Off || !r.request.Time.IsZero()) {
			r.checkOriginal(ctx)
		}
		r.change(func(s *client.ArchiveJob) {
			s.Phase, s.Checks, s.Resumes, s.Started = client.JobFilling, result.Checks, r.rebuild.Resume, r.rebuild.Request.Start
		})
		done, err = r.Creator.Rebuild(ctx, r.rebuild)
		return err
	})
	if r.change(func(s *client.ArchiveJob) { s.Warnings = append(s.Warnings, done.Warnings...) }); done.Snapshot == "" {
		return err
	}
	defer r.dropSnapshot(ctx, done)
	if err == nil && r.request.As == "" && !r.request.DiscardPresent {
		err = awaitPresent(ctx, r.Records, done.VM)
	}
	if err == nil && r.request.As == "" {
		q := client.RestoreSnapshotRequest{Stop: true, Start: r.request.Start, Resume: r.rebuild.Resume, OtherDisks: r.request.OtherDisks}
		_, err = r.Filler.RestoreSnapshot(ctx, done.VM, done.Snapshot, q)
	}
	if err == nil {
		err = r.awaitVM(ctx, done.VM)
	}
	if err == nil && done.VM == r.source.vm {
		if err := r.source.noteRewind(ctx, r.Records.Newest(), r.moment, r.began); err != nil {
			r.warn("the archive's listing will not say which moment the VM continues: %v", err)
		}
	}
	if err == nil && r.request.As != "" {
		if err := r.restoreSchedules(ctx, done.VM, r.definition); err != nil {
			r.warn("the VM's schedules were not restored: %v", err)
		}
	}
	return err
}

// aliveTime is how old the end of a history must be for its VM to count as gone. An idle one writes every 10 s.
const aliveTime = 2 * time.Minute

// checkOriginal warns if the VM that wrote the history may still run. If it certainly does, the new one is not started unasked.
func (r *rewinding) checkOriginal(ctx context.Context) {
	vm := r.source.vm
	latest, err := r.source.LastWritten(ctx, archive.MillisOf(time.Now().Add(-2*aliveTime)))
	switch age := time.Since(archive.TimeOf(latest)); {
	case err != nil || age > aliveTime:
	case latest > archive.MillisOf(r.began) && !r.request.Yes:
		r.rebuild.Request.Start = false
		r.warn("the original %s is still running, because it has written to the archive during this restore, so the new one is not started: "+
			"switch the original off, and then run tandem start %s", vm, vm)
	default:
		r.warn("the original %s may still be running, because it wrote to the archive %v ago: make sure that it is off, or clients will reach two VMs",
			vm, max(age, 0).Round(time.Second))
	}
}

const (
	// startTime is how long a rewound VM may take to start.
	startTime = 2 * time.Minute
	// stuckTime is how long the filling of its disks may stand still, for example while a host or etcd is away.
	stuckTime = 30 * time.Minute
)

// awaitVM waits until a VM's disks are filled, and until it runs if it is to.
func (r *rewinding) awaitVM(ctx context.Context, vm string) error {
	pending := errors.New("it has not started yet")
	var filled time.Time
	progressed := time.Now()
	return local.RetryWhile(ctx, func(err error) bool { return !errors.As(err, new(client.Failure)) }, func() error {
		if time.Since(progressed) > stuckTime {
			return api.Refuse("the disks of %s have not been filled any further for %v: see tandem info %s", vm, stuckTime, vm)
		}
		_, s, err := r.Records.Load(ctx)
		if err != nil {
			return err
		}
		v, exists := s.VM(vm)
		switch f := cmp.Or(s.Filling(v), s.FailedRestore(v)); {
		case !exists:
			return api.Refuse("%s was not created, because its disks could not be filled: see tandem events %s", vm, vm)
		case f != nil && f.Over != "":
			return api.Refuse("%s: %s", vm, observe.FillingState(f))
		case f != nil:
			if f.Done != r.now().Progress.Done {
				progressed = time.Now()
			}
			r.change(func(s *client.ArchiveJob) { s.Progress = client.Progress{Done: f.Done, Total: f.Size} })
			return pending
		case !r.now().Started || observe.InstanceOf(s, v).Primary.State == cluster.Running && !s.Fillings[vm].Whole:
			return nil
		}
		if filled = cmp.Or(filled, time.Now()); time.Since(filled) > startTime {
			return api.Refuse("%s is rewound, but has not started yet: see tandem info %s", vm, vm)
		}
		return pending
	})
}

// dropSnapshot deletes the snapshot of the moment, unless the VM is yet to resume from it.
func (r *rewinding) dropSnapshot(ctx context.Context, done client.Imported) {
	_, s, err := r.Records.Load(ctx)
	if err == nil && s.ReadsSnapshot(done.VM, done.Snapshot) {
		r.warn("the snapshot %s has the VM's memory until its first start: you can delete it afterwards", done.Snapshot)
		return
	}
	var at client.SnapshotInfo
	if at, err = r.Snapshots.FindSnapshot(ctx, done.VM, done.Snapshot); err == nil {
		err = r.Snapshots.DropSnapshot(ctx, done.VM, at)
	}
	if err != nil && !client.Missing(err) {
		r.warn("the temporary snapshot %s was not deleted: %v", done.Snapshot, err)
	}
}
