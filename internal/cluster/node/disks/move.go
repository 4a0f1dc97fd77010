// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/stores"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/host/control"
	"tandem/internal/host/volume"
)

// The primary copies a disk that is moved. When both disks are complete and the backup knows that, the daemon on the primary's
// host writes the new address into the VM's record. Only then is the old disk released (package replica, move.go). After a
// restart of that daemon or a failover, the daemon of the current primary continues.

// diskMoving is the work of the task that follows the move of a disk.
type diskMoving struct {
	drives *Drives

	VM   string `json:"vm"`
	Slot int    `json:"slot"`
	To   string `json:"to"`
}

func (w *diskMoving) target() volume.Disk { return volume.Parse(w.To) }

// Move begins to move a disk of a running VM.
func (dr *Drives) Move(ctx context.Context, name string, q client.DiskMoveRequest) (struct{}, error) {
	_, s, v, err := dr.records.LoadVM(ctx, name)
	if err == nil {
		err = cmp.Or(observe.CheckNotProvisioning(s, v), observe.CheckArrived(s, v), checkDiskMove(v, q))
	}
	if err != nil {
		return struct{}{}, err
	}
	w := &diskMoving{dr, name, q.Slot, string(q.Disk)}
	if w.target().IsNew() {
		w.To = volume.NewReplicated().Address()
	}
	if tasks.Repeats(ctx, s, client.TaskDiskMove, w) {
		return struct{}{}, api.Gate(ctx)
	}
	if err := stores.CheckUnused(ctx, s, name, w.target()); err != nil {
		return struct{}{}, err
	}
	if err := api.Gate(ctx, lossOfOverwrite(ctx, w.target())...); err != nil {
		return struct{}{}, err
	}
	_, err = dr.filler.tasks.Begin(ctx, tasks.Request{Kind: client.TaskDiskMove, VM: name, Made: v.Made, Locks: registry.Locks{Changes: name}, Work: w,
		Text: fmt.Sprintf("move disk %d of %s to %s", q.Slot, name, w.To), Accept: w.accept})
	return struct{}{}, err
}

// CancelMove cancels the move of a disk.
func (dr *Drives) CancelMove(ctx context.Context, name string) (struct{}, error) {
	return struct{}{}, dr.filler.tasks.CancelOf(ctx, name, client.TaskDiskMove)
}

func checkDiskMove(v registry.VM, q client.DiskMoveRequest) error {
	to := volume.Parse(q.Disk)
	converts := to.IsNew() && to.String() == to.Address()
	if err := specs.CheckPlace(to); err != nil && !converts {
		return err
	}
	same := slices.IndexFunc(v.Spec.Disks, to.Is)
	switch old, err := specs.DiskIn(v, q.Slot); {
	case err != nil:
		return err
	case old.IsEmpty():
		return api.Refuse("drive %d of %s is empty", q.Slot, v.Name)
	case !v.Power:
		return api.Refuse("%s is off: start it first, or copy it to other disks with tandem clone --disk", v.Name)
	case converts && old.IsReplicated():
		return api.Refuse("disk %d of %s is replicated already: to move a copy to another host, use tandem migrate or tandem ft migrate-backup", q.Slot, v.Name)
	case converts && old.HasManyWriters():
		return api.Refuse("disk %d of %s is shared with other VMs, which could not reach a replicated disk: leave it in its store", q.Slot, v.Name)
	case !converts && same >= 0:
		return api.Refuse("%s is disk %d of %s already", q.Disk, same, v.Name)
	}
	return nil
}

func (w *diskMoving) accept(ctx context.Context, r *tasks.Run) error {
	p, s, c, err := w.drives.relay.Find(ctx, w.VM)
	if err != nil {
		return err
	}
	if w.target().IsReplicated() {
		err = w.makeTarget(ctx, r, s, p.Peer.Name)
	} else {
		err = stores.Acquire(ctx, s, w.VM, w.target())
		if err == nil {
			err = w.claimInStore(ctx, r, s)
		}
		if err == nil {
			err = w.drives.relay.LendCertificates(ctx, s, w.VM, w.target())
		}
	}
	if err == nil {
		asked := client.Event{Text: fmt.Sprintf("move disk %d %s", w.Slot, w.To), Cause: records.CauseNewBackup}
		err = w.drives.relay.Request(ctx, w.VM, control.MoveDisk{Slot: w.Slot, To: w.To}, asked)
	}
	if errors.As(err, new(client.Failure)) {
		return errors.Join(err, w.dropTarget(ctx, c, s))
	}
	return err
}

func (w *diskMoving) claimInStore(ctx context.Context, r *tasks.Run, s *registry.Snapshot) error {
	v, _ := s.VM(w.VM)
	if _, err := specs.DiskIn(v, w.Slot); err != nil {
		return err
	}
	if _, err := w.target().Volume().Measure(ctx); err != nil {
		return api.Refuse("%w", err)
	}
	return r.Reserve(ctx, registry.Need{Stores: map[string]uint64{w.To: growth(ctx, w.To, w.drives.filler.dataOn(ctx, s, v, w.Slot))}})
}

// makeTarget creates, on the primary's host, the replicated disk that a shared disk is converted to.
func (w *diskMoving) makeTarget(ctx context.Context, r *tasks.Run, s *registry.Snapshot, host string) error {
	v, _ := s.VM(w.VM)
	if _, err := specs.DiskIn(v, w.Slot); err != nil {
		return err
	}
	if err := stores.Measure(ctx, &v.Spec); err != nil {
		return api.Refuse("%w", err)
	}
	if err := r.Reserve(ctx, registry.Need{Host: host, Disks: max(w.drives.filler.dataOn(ctx, s, v, w.Slot), 1)}); err != nil {
		return err
	}
	return w.drives.filler.DiskJobAt(ctx, s, host, v.Name, DiskJob{Create: w.To, Bytes: v.Spec.Disks[w.Slot].Size})
}

func (w *diskMoving) dropTarget(ctx context.Context, c *etcd.Client, s *registry.Snapshot) error {
	if !w.target().IsReplicated() {
		return nil
	}
	return Discard(ctx, c, s, w.To)
}

// poll returns the primary's report on the move, and whether the VM's record names the new disk. It fails while the state of the
// move is unknown.
func (w *diskMoving) poll(ctx context.Context) (m client.DiskMove, moved bool, err error) {
	// The primary is asked first. If it says that the move has ended, the record that is read next shows the result.
	reported, askErr := w.drives.relay.DiskMove(ctx, w.VM)
	_, s, err := w.drives.records.Load(ctx)
	if err != nil {
		return m, false, err
	}
	v, _ := s.VM(w.VM)
	disk, _ := specs.DiskIn(v, w.Slot)
	switch {
	case askErr == nil && reported.Slot == w.Slot && reported.To == w.To:
		m = *reported
	case askErr == nil || client.Missing(askErr):
		m.Error = "the primary was lost during the copy; try again"
	case observe.HasEnded(s, v, "", ""):
		m.Error = "the VM has stopped"
	default:
		err = errMoving
	}
	return m, disk.Address() == w.target().Address(), err
}

var errMoving = errors.New("the move of the disk has not ended yet")

func (w *diskMoving) Phases() []tasks.Phase {
	return []tasks.Phase{{Name: "copy", Doing: "copying the disk", Do: w.follow}}
}

func (w *diskMoving) follow(ctx context.Context, r *tasks.Run) error {
	return tasks.Poll(ctx, func() (bool, error) {
		switch m, moved, err := w.poll(ctx); {
		case err != nil:
		case m.Phase != "":
			r.Progress(client.Progress{Done: m.Copied, Total: m.Size})
		case moved:
			return true, nil
		default:
			return false, api.Refuse("disk %d of %s stays where it is: %s", w.Slot, w.VM, m.Error)
		}
		return false, nil
	})
}

func (w *diskMoving) Undo(ctx context.Context, _ *tasks.Run) error {
	switch m, moved, err := w.poll(ctx); {
	case moved:
		return tasks.ErrTooLate
	case err != nil:
		return err
	case m.Phase != "":
		_, _, _ = w.drives.relay.Send(ctx, w.VM, control.CancelMove{}) // The next poll shows whether the order came in time.
		return errMoving
	}
	c, s, v, err := w.drives.records.LoadVM(ctx, w.VM)
	if client.Missing(err) || v.Deleted {
		return nil // The move may have finished just before the VM was deleted, so the target may hold its data.
	}
	if err != nil {
		return err
	}
	return w.dropTarget(ctx, c, s)
}
