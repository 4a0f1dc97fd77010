// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"tandem/client"
	"tandem/internal/base/atomicfile"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/history"
	"tandem/internal/core/world"
	"tandem/internal/host/control"
	"tandem/internal/host/site"
	"tandem/internal/host/snapshot"
	"tandem/internal/machine/event"
)

// This file writes the data of a create, clone or restore. No replica may write to the disks meanwhile, and no VM may start from
// disks that are half written. These rules ensure that:
//
//  1. The job is recorded in etcd before anything is written (Fill.View). No daemon starts a VM while that record shows work in progress.
//  2. The task waits until the VM has stopped, and then claims its next epoch as a replica would. A replica that is still alive
//     somewhere loses its next claim. Opening the shared disks in the new epoch fences that replica, and the claim
//     makes the other hosts' copies of replicated disks stale.
//  3. Before the first step that destroys old data or makes its last current copy stale, the record loses its flag Intact
//     (giveUpOldData). After a failure, the VM may start again only if that flag is still set.
//  4. A copy that was stale is marked as current only after all its data has been written (finishReplicated).
//
// Rule 2 assumes that the store or the device of a shared disk enforces fencing, as a failover does.

// stopTimeout limits the wait for a VM to stop, and for etcd to answer, before the VM's disks are filled.
const stopTimeout = time.Minute

// takeEpoch waits until no copy of a VM runs, and claims its next epoch, so that no older copy can continue. staysCurrent reports
// whether this host's copies of the replicated disks are to be current in the new epoch.
func (fl *Filler) takeEpoch(ctx context.Context, v registry.VM, token string, staysCurrent func(*registry.Snapshot) (bool, error)) (s *registry.Snapshot, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, stopTimeout, fmt.Errorf("could not get exclusive use of the VM's disks within %v", stopTimeout))
	defer cancel()
	var last error
	for ctx.Err() == nil {
		s, last = fl.tryEpoch(ctx, v, token, staysCurrent)
		if last == nil || errors.As(last, new(client.Failure)) {
			return s, last
		}
		time.Sleep(local.Tick)
	}
	return nil, fmt.Errorf("%w: %w", context.Cause(ctx), last)
}

func (fl *Filler) tryEpoch(ctx context.Context, v registry.VM, token string, staysCurrent func(*registry.Snapshot) (bool, error)) (*registry.Snapshot, error) {
	c, s, err := fl.records.Load(ctx)
	if err != nil {
		return nil, err
	}
	cl := s.Claims[v.Name]
	if cl.Owner != token && !observe.HasEnded(s, v, fl.records.Self(), token) {
		return nil, fmt.Errorf("%s has not stopped yet", v.Name)
	}
	if cl.Owner == token { // An earlier attempt has won the claim, but its answer was lost.
		return s, nil
	}
	next := registry.Claim{Epoch: cl.Epoch + 1, Owner: token}
	current, err := staysCurrent(s)
	if err == nil && current {
		err = fl.storage.markCurrent(v.Name, diskClaim(next))
	}
	if err != nil {
		return nil, err
	}
	// This record makes the VM count as off as soon as we own the epoch.
	off := registry.Copy{Token: token, Role: observe.RolePrimary, Epoch: cl.Epoch + 1, End: control.EndOff, Why: "its disks were filled"}
	if err := c.SaveCopy(ctx, v.Name, fl.records.Self(), off); err != nil {
		return nil, err
	}
	s.Claims[v.Name] = next
	return s, c.TakeEpoch(ctx, v.Name, off.Epoch, token)
}

// clusterArbiter gives package site the cluster's ID, which it needs to open a VM's disks. It implements no other method.
type clusterArbiter struct {
	world.Arbiter
	id string
}

// ID returns the cluster's ID.
func (a clusterArbiter) ID() string { return a.id }

// fillAttempt is one attempt at a phase that copies data.
type fillAttempt struct {
	*Fill
	run     *tasks.Run
	sources map[int]snapshot.Source // by the VM's slot
	ended   Ended
}

// attempt returns the function of a phase, which opens all sources and then calls do.
func (w *Fill) attempt(do func(*fillAttempt, context.Context, *registry.Snapshot) error) func(context.Context, *tasks.Run) error {
	return func(ctx context.Context, r *tasks.Run) error {
		_, s, err := w.filler.records.Load(ctx)
		w.View.Copies = true
		err = cmp.Or(err, w.publish(ctx))
		if err != nil {
			return err
		}
		w.Job.pins, w.Job.from = w.VM.Spec.Pins, w.From
		p := &fillAttempt{Fill: w, run: r, sources: map[int]snapshot.Source{}}
		for _, slot := range w.Job.Slots {
			from, err := w.filler.source(ctx, s, w.Job, slot)
			if err != nil {
				return fmt.Errorf("disk %d: %w", slot, err)
			}
			defer from.Close()
			p.sources[slot] = from
		}
		return do(p, ctx, s)
	}
}

// staged returns the path of the new file of a replicated disk, or "" for a shared disk.
func (p *fillAttempt) staged(slot int) string {
	if !p.VM.Spec.Disks[slot].IsReplicated() {
		return ""
	}
	return filepath.Join(p.run.Dir(local.DisksDir), strconv.Itoa(slot))
}

// meter returns a function that adds written bytes to the progress of the replicated disks, or of the shared ones.
func (p *fillAttempt) meter(replicated bool) (count func(bytes uint64), total uint64) {
	for slot, from := range p.sources {
		if replicated == (p.staged(slot) != "") {
			total += from.Size()
		}
	}
	now := client.Progress{Total: total}
	return func(bytes uint64) {
		now.Done += bytes
		p.run.Progress(now)
	}, total
}

// stageDisks writes the new files of the replicated disks.
func (p *fillAttempt) stageDisks(ctx context.Context, s *registry.Snapshot) (err error) {
	if p.Job.patch != nil {
		return p.catchUp(ctx)
	}
	if p.Sources, err = p.filler.versionsOf(ctx, s, p.Job); err != nil {
		return err
	}
	slots := slices.DeleteFunc(slices.Clone(p.Job.Slots), func(slot int) bool { return p.staged(slot) == "" })
	if len(slots) == 0 {
		return nil
	}
	dir, err := p.run.EmptyDir(local.DisksDir)
	if err = cmp.Or(local.CheckDriveMounted(p.filler.local.State), err); err != nil {
		return err
	}
	count, total := p.meter(true)
	for _, slot := range slots {
		err := p.filler.storage.fillFile(p.staged(slot), p.VM.Spec.Disks[slot].Size, func(to world.Disk, woken <-chan struct{}) error {
			if err := snapshot.Pour(ctx, to, woken, p.sources[slot], true, count); err != nil || p.Job.partial == nil {
				return err
			}
			return p.Job.partial.await(slot, to)
		})
		if err != nil {
			return fmt.Errorf("disk %d: %w", slot, err)
		}
	}
	if p.Job.partial == nil { // otherwise most of the space is yet to be used
		p.run.Release()
	}
	p.View.Done, p.View.Copies = total, false
	return cmp.Or(atomicfile.SyncDir(dir), p.publish(ctx))
}

// writeDisks gives the VM its new data, in an epoch of its own.
func (p *fillAttempt) writeDisks(ctx context.Context, s *registry.Snapshot) error {
	claim, devices, woken, err := p.takeDisks(ctx, s)
	if err != nil {
		return err
	}
	defer site.Close(devices)
	if err := p.replaceData(ctx, s, devices.Disks[:], woken); err != nil {
		return err
	}
	if err := p.filler.fillVariables(ctx, p.VM, p.Job, claim.Epoch); err != nil {
		return err
	}
	if p.Job.Of != "" && p.Job.Snapshot == "" {
		if err := p.filler.checkStillOff(ctx, p.Job.Of, p.SourceEpoch); err != nil {
			return err
		}
	}
	if err := p.filler.checkVersions(ctx, s, p.Job, p.Sources); err != nil {
		return err
	}
	return p.filler.finishReplicated(p.VM, p.Job, claim)
}

func (p *fillAttempt) replaceData(ctx context.Context, s *registry.Snapshot, disks []world.Disk, woken <-chan struct{}) (err error) {
	var blocks []history.Extent
	if p.Job.patch != nil {
		blocks, err = p.Job.patch.Complete(ctx, p.run, p.ended)
	}
	if err == nil {
		err = p.reserve(ctx, s, disks, woken)
	}
	switch {
	case err != nil:
		return err
	case p.Job.patch != nil:
		return p.patchDisks(ctx, blocks, disks, woken)
	}
	return p.overwrite(ctx, disks, woken)
}

// checkStillOff fails if a VM has run since an epoch.
func (fl *Filler) checkStillOff(ctx context.Context, vm string, epoch uint64) error {
	return fl.records.Retry(ctx, func(_ *etcd.Client, s *registry.Snapshot) error {
		if s.Claims[vm].Epoch != epoch {
			return api.Refuse("%s was started while its disks were being copied: try again", vm)
		}
		return nil
	})
}

// takeDisks claims the VM's next epoch, and opens the shared disks in that epoch. A later attempt claims another epoch, which
// fences this attempt.
func (p *fillAttempt) takeDisks(ctx context.Context, s *registry.Snapshot) (claim registry.Claim, devices world.Devices, woken <-chan struct{}, err error) {
	if p.Token == "" || s.Claims[p.VM.Name].Owner == p.Token {
		p.Token = processes.NewToken()
	}
	if err := p.run.Save(ctx); err != nil {
		return claim, devices, nil, err
	}
	v, token := p.VM, p.Token
	p.ended.Records = s
	s, err = p.filler.takeEpoch(ctx, v, token, func(s *registry.Snapshot) (bool, error) {
		p.ended = Ended{s, s.Claims[v.Name]}
		current, err := p.filler.canFillHere(s, v, p.Job)
		if err == nil && !current && len(v.Spec.ReplicatedDisks()) > 0 { // The new epoch makes the other hosts' copies stale.
			err = p.giveUpOldData(ctx)
		}
		return current, err
	})
	if err != nil {
		return claim, devices, nil, err
	}
	claim = s.Claims[v.Name]
	p.View.Epoch = claim.Epoch
	woken, wake := wakeChannel()
	slots := make([]site.Slot, len(v.Spec.Disks))
	for _, slot := range p.Job.Slots {
		if !v.Spec.Disks[slot].IsReplicated() {
			slots[slot].Disk = v.Spec.Disks[slot].Address()
		}
	}
	devices, err = site.New(site.Config{VM: v.Name, Owner: token, Arbiter: clusterArbiter{id: s.Identity.ID}, Slots: slots, Wake: wake}).OpenNow(event.Epoch(claim.Epoch))
	return claim, devices, woken, err
}

// reserve has the stores allocate the blocks that a restore will write. If one store lacks the space, the blocks are released
// again in all stores.
func (p *fillAttempt) reserve(ctx context.Context, s *registry.Snapshot, disks []world.Disk, woken <-chan struct{}) (err error) {
	for _, slot := range p.Job.Slots {
		if !p.View.Intact || !p.VM.Spec.Disks[slot].InStore() {
			continue
		}
		old, failed := p.filler.source(ctx, s, Job{Of: p.VM.Name}, slot)
		if failed != nil {
			return fmt.Errorf("disk %d: %w", slot, failed)
		}
		defer old.Close()
		defer func() {
			if err != nil {
				_ = snapshot.Release(ctx, disks[slot], woken, old, p.sources[slot]) // the first error says more
			}
		}()
		if err := snapshot.Allocate(ctx, disks[slot], woken, old, p.sources[slot]); err != nil {
			return fmt.Errorf("allocate space for disk %d: %w", slot, err)
		}
	}
	return nil
}

// giveUpOldData records that the old data is about to be lost, so the VM must not start until a job succeeds.
func (p *fillAttempt) giveUpOldData(ctx context.Context) error {
	if !p.View.Intact {
		return nil
	}
	p.View.Intact = false
	return cmp.Or(p.run.Save(ctx), p.publish(ctx))
}

// overwrite writes the shared disks, and puts the new files of the replicated disks into place.
func (p *fillAttempt) overwrite(ctx context.Context, disks []world.Disk, woken <-chan struct{}) error {
	if err := p.giveUpOldData(ctx); err != nil {
		return err
	}
	count, _ := p.meter(false)
	for _, slot := range p.Job.Slots {
		var err error
		if path := p.staged(slot); path != "" {
			err = p.filler.storage.installLink(path, p.VM.Name, p.VM.Spec.Disks[slot].Address())
		} else {
			err = snapshot.Pour(ctx, disks[slot], woken, p.sources[slot], p.Job.Empty, count)
		}
		if err != nil {
			return fmt.Errorf("disk %d: %w", slot, err)
		}
	}
	return nil
}
