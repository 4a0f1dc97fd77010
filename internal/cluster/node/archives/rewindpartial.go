// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"

	"tandem/internal/base/release"
	"tandem/internal/cluster/node/disks"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/rewind"
	"tandem/internal/host/ship"
	"tandem/internal/host/snapshot"
	"tandem/internal/host/volume"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
)

// partialDisks says that a new VM starts before its disks have arrived. The snapshot of its moment then has no disks.
type partialDisks struct {
	Sizes map[int]uint64 `json:"sizes"` // by slot
	Data  uint64         `json:"data"`  // an estimate of the bytes that the base has of them
	Hold  uint64         `json:"hold"`  // its ID
}

// mayStartEarly reports whether the VM can run while its disks arrive. Where this host has the original's disks, a copy of those
// is better than a download.
func (w *rewinding) mayStartEarly(ctx context.Context, s *registry.Snapshot) bool {
	q := w.Request
	shared := slices.ContainsFunc(volume.ParseAll(q.Disks), func(d volume.Disk) bool { return !d.IsReplicated() })
	ctx, closeDisks := context.WithCancel(ctx)
	defer closeDisks()
	return q.As != "" && q.Start && !shared && len(s.Before(release.Current)) == 0 && len(w.rw.liveDisks(ctx, s, w.Of)) == 0
}

func (w *rewinding) newArrival(r *tasks.Run, p *partialDisks) *arrival {
	return &arrival{Task: r.ID, VM: w.Result.VM, Of: w.Of, Archive: w.source.archive, AsOf: w.At.AsOf, Data: p.Data,
		Hold: archive.Hold{ID: p.Hold, Base: w.moment.Base.BaseName}}
}

// holdBase keeps the base from being pruned. If the archive does not allow that, the disks are downloaded first.
func (w *rewinding) holdBase(ctx context.Context, r *tasks.Run) error {
	if w.Partial == nil {
		w.Partial = &partialDisks{Hold: rand.Uint64()}
	}
	a := w.newArrival(r, w.Partial)
	if err := cmp.Or(r.Save(ctx), w.rw.Arrivals.save(a)); err != nil || !a.AsOf.IsZero() {
		return err
	}
	if err := w.source.Hold(archive.RetryFor(ctx, answerTime), a.Hold); err != nil && ctx.Err() == nil {
		r.Warn("%s starts only when its disks are complete, because the archive does not let it protect them from pruning: %v", a.VM, err)
		w.Partial = nil
		return w.rw.Arrivals.forget(a.Task)
	}
	return ctx.Err()
}

// readPartial is Job.Snapshot without the download of the disks.
func (w *rewinding) readPartial(ctx context.Context, r *tasks.Run, j *rewind.Job) (snapshot.Header, rewind.Result, error) {
	h, result, arrivals, err := j.Partial(ctx)
	p, names := w.Partial, ship.NamesOf(w.moment.Base)
	p.Sizes, p.Data = map[int]uint64{}, 0
	for slot, a := range arrivals {
		data, unknown := j.Reader().Estimate(ctx, w.diskImage(slot))
		a.Base, p.Sizes[slot], p.Data = names[slot], result.Disks[slot], p.Data+data
		err = cmp.Or(err, unknown, w.partialSource(r).Describe(slot, a))
	}
	return h, result, err
}

func (w *rewinding) diskImage(slot int) archive.Image {
	return w.moment.Base.Images[archive.DiskImage(event.DeviceID(slot))]
}

func (w *rewinding) partialSource(r *tasks.Run) disks.Partial {
	return disks.Partial{Dir: r.Dir(local.SnapshotsDir), Rest: w.Partial.Data}
}

// expectDisks tells this host where the rest of the new VM's disks is.
func (w *rewinding) expectDisks(ctx context.Context, r *tasks.Run) error {
	if err := w.find(ctx); err != nil {
		return err
	}
	a := w.newArrival(r, w.Partial)
	a.Disks = map[string]archive.Image{}
	for _, slot := range w.Fill.Job.Slots {
		a.Disks[w.Fill.VM.Spec.Disks[slot].Address()] = w.diskImage(slot)
	}
	w.Fill.UsePartial(w.partialSource(r))
	if len(a.Disks) > 0 {
		r.Warn("the disks of %s, about %d MiB, arrive while it runs: keep the archive within reach until tandem info %[1]s no longer shows that", a.VM, a.Data>>20)
	}
	return w.rw.Arrivals.save(a)
}
