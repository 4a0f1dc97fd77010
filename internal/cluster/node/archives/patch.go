// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/disks"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/history"
	"tandem/internal/host/rewind"
	"tandem/internal/host/snapshot"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
)

// # Why does a rewind in place not read the whole disk?
//
// That would take hours for terabytes. The sums in two bases show which blocks differ, and the log names all later
// writes. The primary reports its last entry when it stops, which proves that this log is complete. Without that proof,
// the disk is read.
//
// # Why does a rewind read small disks, and trust large ones?
//
// No log shows what a drive has damaged. Reading 1 GiB takes seconds, but reading a large disk would undo the point of
// a rewind in place. So a large disk is read only if a verification has found damage, and the result says when it was
// not.

// patching is the part of a rewind in place that finds the blocks in which the VM's disks differ from the moment. It implements disks.Patch.
//
// The rule: the patch has every block that may differ, because any other block keeps its present contents. For a running VM,
// those are the blocks in which its newest base differs from the moment, and those that its log lists as written since that base.
// That is enough only if the log reaches the VM's last entry, which addRest checks once the VM has stopped. If the log is shorter,
// or the VM was off, the disks are read and compared instead.
//
// Relying on the log assumes that the drive has damaged nothing. So the disks of a running VM are also compared if they are known
// to be damaged, or if they are small.
type patching struct {
	w   *rewinding
	dir string

	Log     *archive.Cursor `json:"log,omitempty"`     // for a running VM: the position in its log up to which the patch covers its writes
	OffIn   *uint64         `json:"off_in,omitempty"`  // for a VM that is off: the epoch in which its disks were compared
	Settled bool            `json:"settled,omitempty"` // the patch is complete, and a part of it may already be in the VM's disks
}

// patchHost returns the host that can rewind a VM by a patch, or "" if its disks must be replaced.
func (w *rewinding) patchHost(s *registry.Snapshot) string {
	v, _ := s.VM(w.Of)
	logged := !w.Request.DiscardPresent && w.At.AsOf.IsZero() && v.Spec.Archive().Name == w.source.archive
	wantsWholeDisks := w.Request.As != "" || w.Request.RewriteDisks || observe.ArrivalOf(s, v) != nil
	if wantsWholeDisks || w.rw.Local.Witness {
		return ""
	}
	if !disks.InSameDrives(v, w.At.Time, w.Definition.Spec.Disks) || observe.IsOn(s, v) && !logged {
		return ""
	}
	if host, err := w.rw.Records.DiskHost(s, v); err == nil {
		return host
	}
	return ""
}

// liveDisks opens those disks of a VM that this host can read. They are closed when ctx ends.
func (rw *Rewinder) liveDisks(ctx context.Context, s *registry.Snapshot, vm string) map[event.DeviceID]snapshot.Source {
	all := map[event.DeviceID]snapshot.Source{}
	v, _ := s.VM(vm)
	for slot, disk := range v.Spec.Disks {
		if disk.IsEmpty() {
			continue
		}
		if d, err := rw.Filler.OpenLive(ctx, s, v, slot); err == nil {
			all[event.DeviceID(slot)] = d
			context.AfterFunc(ctx, func() { d.Close() })
		}
	}
	return all
}

// begin makes the patch and the snapshot of the machine.
func (p *patching) begin(ctx context.Context, r *tasks.Run, s *registry.Snapshot, j *rewind.Job) (h snapshot.Header, result rewind.Result, err error) {
	var differ []history.Extent
	p.Log, p.OffIn = nil, nil
	if v, _ := s.VM(p.w.Of); observe.HasEnded(s, v, "", "") {
		p.OffIn = new(s.Claims[v.Name].Epoch)
		differ, err = scanDisks(ctx, v, j)
	} else {
		differ, err = p.compareRunning(ctx, s, v, j)
	}
	if err == nil {
		err = p.claim(ctx, r, j, differ)
	}
	if err != nil {
		return h, result, err
	}
	return j.Patch(ctx, differ)
}

func (p *patching) claim(ctx context.Context, r *tasks.Run, j *rewind.Job, differ []history.Extent) error {
	need, err := p.w.space(ctx)
	data, dataErr := j.DataIn(ctx, differ)
	if err := cmp.Or(err, dataErr); err != nil {
		return err
	}
	need.Snapshots += data
	if len(p.w.Definition.Spec.ReplicatedDisks()) > 0 {
		need.Disks = data
	}
	return p.w.claim(ctx, r, need)
}

// smallDisks is the amount of data, in bytes, up to which disks are always compared, because that takes only seconds.
const smallDisks = 1 << 30

func (p *patching) compareRunning(ctx context.Context, s *registry.Snapshot, v registry.VM, j *rewind.Job) ([]history.Extent, error) {
	differ, err := p.comparePresent(ctx, j, authorOf(s, v).Run)
	p.w.Result.Unread = !isKnownDamaged(s, v) && !hasSmallDisks(v, j)
	if err != nil || p.w.Result.Unread {
		return differ, err
	}
	found, err := scanDisks(ctx, v, j)
	var all history.Extents
	all.Add(append(differ, found...)...)
	return all.List(), err
}

func isKnownDamaged(s *registry.Snapshot, v registry.VM) bool {
	r, inDisk := s.Verifications[v.Name], func(d client.Damage) bool { return d.Kind != client.SnapshotData && !d.Repaired }
	return slices.ContainsFunc(observe.DamageOf(s, v), inDisk) || r.Newest != nil && r.Newest.Unresolved > 0 || r.Completed != nil && r.Completed.Unresolved > 0
}

func hasSmallDisks(v registry.VM, j *rewind.Job) bool {
	var bytes uint64
	for slot, address := range v.Spec.Disks {
		disk := j.Similar[event.DeviceID(slot)]
		if address.IsEmpty() {
			continue
		} else if disk == nil {
			return false
		}
		data, err := snapshot.BlocksOf(disk, event.DeviceID(slot))
		if err != nil {
			return false
		}
		bytes += history.Count(data) * history.BlockSize
	}
	return bytes <= smallDisks
}

// comparePresent returns the blocks in which the latest moment of a run may differ from the Job's base.
func (p *patching) comparePresent(ctx context.Context, j *rewind.Job, run archive.Run) ([]history.Extent, error) {
	present, err := j.History.On(run.Text()).Find(ctx, archive.Forever, archive.Forever)
	if err != nil {
		return nil, err
	}
	differ, err := j.Reader().Diff(ctx, j.Moment.Base, present.Base)
	if err != nil {
		return nil, err
	}
	var all history.Extents
	if err := j.History.ReadBaseLog(ctx, present.Base, func(k history.Chunk) error { all.Add(k.Written...); return nil }); err != nil {
		return nil, err
	}
	written, end, err := j.History.WrittenAfter(ctx, archive.Cursor{Time: present.Base.Time, Run: run, Last: present.Base.Last})
	all.Add(append(differ, written...)...)
	p.Log = &end
	return all.List(), err
}

// scanDisks reads a VM's disks, and returns the blocks in which they differ from the Job's base.
func scanDisks(ctx context.Context, v registry.VM, j *rewind.Job) (differ []history.Extent, err error) {
	for i, address := range v.Spec.Disks {
		slot := event.DeviceID(i)
		if address.IsEmpty() {
			continue
		} else if j.Similar[slot] == nil {
			return nil, fmt.Errorf("disk %d of %s can't be read: check its store or its drive, and try again", slot, v.Name)
		}
		data, err := snapshot.BlocksOf(j.Similar[slot], slot)
		if err != nil {
			return nil, err
		}
		done, total := uint64(0), history.Count(data)*history.BlockSize
		found, err := j.Reader().Scan(ctx, j.Moment.Base, slot, snapshot.Bytes{Source: j.Similar[slot]}, data, func() {
			done += history.BlockSize
			j.Progress(min(done, total), total)
		})
		if err != nil {
			return nil, err
		}
		differ = append(differ, found...)
	}
	return differ, nil
}

func (p *patching) File(slot int) string { return snapshot.UnpackedDisk(p.dir, slot) }

// reopen returns a Job for the patch.
func (p *patching) reopen(ctx context.Context, r *tasks.Run) (*rewind.Job, error) {
	if err := p.w.find(ctx); err != nil {
		return nil, err
	}
	j := p.w.job(r, *p.w.moment)
	j.Similar = p.w.rw.liveDisks(ctx, p.w.rw.Records.Newest(), p.w.Of)
	return j, nil
}

// follow adds the blocks that the log lists as written since the last call, and returns how many of them are new.
func (p *patching) follow(ctx context.Context, r *tasks.Run, j *rewind.Job) (blocks uint64, err error) {
	written, end, err := j.History.WrittenAfter(ctx, *p.Log)
	if err == nil {
		blocks, err = p.extend(ctx, r, j, written)
	}
	if err == nil {
		p.Log = &end
	}
	return blocks, err
}

// extend reserves the space for more blocks, and adds them to the patch. The earlier blocks already take space in the patch,
// but still need it in the VM's disks.
func (p *patching) extend(ctx context.Context, r *tasks.Run, j *rewind.Job, more []history.Extent) (blocks uint64, err error) {
	have, err := rewind.PatchedBlocks(p.dir)
	if err != nil {
		return 0, err
	}
	var all history.Extents
	all.Add(slices.Concat(have, more)...)
	if added := (history.Count(all.List()) - history.Count(have)) * history.BlockSize; added > 0 {
		need := r.Task().Need
		need.Snapshots = added
		if len(p.w.Definition.Spec.ReplicatedDisks()) > 0 {
			need.Disks += added
		}
		if err := r.Reserve(ctx, need); err != nil {
			return 0, err
		}
	}
	return j.Extend(ctx, more)
}

// CatchUp implements disks.Patch. It repeats as long as each round adds at most three quarters as many blocks as the one before.
func (p *patching) CatchUp(ctx context.Context, r *tasks.Run) error {
	j, err := p.reopen(ctx, r)
	previous := uint64(math.MaxUint64)
	for err == nil && p.Log != nil {
		var blocks uint64
		blocks, err = p.follow(ctx, r, j)
		if blocks == 0 || blocks > previous/4*3 {
			break
		}
		previous = blocks
	}
	return explain(err)
}

func (p *patching) Complete(ctx context.Context, r *tasks.Run, ended disks.Ended) ([]history.Extent, error) {
	if !p.Settled && (p.OffIn == nil || *p.OffIn != ended.Claim.Epoch) {
		if err := p.addRest(archive.RetryFor(ctx, answerTime), r, ended); err != nil {
			return nil, explain(err)
		}
	}
	p.Settled = true
	if err := r.Save(ctx); err != nil {
		return nil, err
	}
	return rewind.PatchedBlocks(p.dir)
}

func (p *patching) addRest(ctx context.Context, r *tasks.Run, ended disks.Ended) error {
	j, err := p.reopen(ctx, r)
	if err != nil {
		return err
	}
	s, claim := ended.Records, ended.Claim
	v, _ := s.VM(p.w.Of)
	c := s.Copies[v.Name][claim.Node]
	followsThisRun := p.Log != nil && p.Log.Run == authorOf(s, v).Run
	knowsLastEntry := c.Token == claim.Owner && c.LastEntry != 0
	if followsThisRun && knowsLastEntry {
		began := time.Now()
		err := tasks.Poll(ctx, func() (bool, error) {
			_, err := p.follow(ctx, r, j)
			return uint64(p.Log.Last) >= c.LastEntry || time.Since(began) > uploadTime, err
		})
		if err != nil || uint64(p.Log.Last) >= c.LastEntry {
			return err
		}
	}
	r.Warn("the archive does not show all that %s wrote before it stopped, so it stayed off while its disks were compared", v.Name)
	differ, err := scanDisks(ctx, v, j)
	if err == nil {
		_, err = p.extend(ctx, r, j, differ)
	}
	return err
}
