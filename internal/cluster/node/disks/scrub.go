// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/host/nbd"
	"tandem/internal/host/snapshot"
	"tandem/internal/services/filedisk"
	"tandem/internal/services/store/wire"
)

// A primary verifies only the replicated disks that its VM is using (verify.go). Each host verifies everything else that it keeps, by
// the same schedule: snapshots, and the disks that are idle because their VM is off, a template or deleted, or because they are
// detached, stale or set aside. It also reminds the stores of that schedule.
//
// The rule: damage is reported until a verification of that copy finds none, or the copy is deleted. The host keeps its findings in
// a file and repeats them in its registry.Storage, so they outlast both its daemon and its absence.

// ScrubEvery is how often a host looks for items that are due.
const ScrubEvery = 5 * time.Second

// Scrub verifies the items that are due, one at a time.
func (sg *Storage) Scrub(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) error {
	items, err := sg.items(s)
	if err != nil || s.Storage[sg.records.Self()].Dir == "" { // this host has not reported its disks yet
		return err
	}
	sg.scrubbed.keepOnly(items)
	for _, suspect := range sg.transfer.TakeSuspects() {
		sg.suspect(item{client.SnapshotData, suspect.VM, suspect.Name})
	}
	for _, it := range items {
		v, _ := s.VM(it.VM)
		plan := observe.VerifyPlanOf(s, v)
		if sg.isInUse(s, it) {
			sg.scrubbed.change(it, func(r *scrubbed) {
				r.followPrimary(plan.Completed, s.Claims[it.VM].Node == sg.records.Self(), now.UTC())
			})
			continue
		}
		r := sg.scrubbed.change(it, func(*scrubbed) {})
		changed := r.isDamaged() && (r.InUse || !sg.changed(it).Equal(r.Changed))
		if time.Since(now) < ScrubEvery && r.isDue(time.Duration(plan.Every)*time.Second, changed, now) { // after that time, s is too old
			_, _ = sg.scrubItem(ctx, c, it, plan) // it has reported a failure
		}
	}
	return sg.scrubbed.save()
}

// suspect makes an item due, because somebody has failed to read it.
func (sg *Storage) suspect(it item) {
	sg.scrubbed.change(it, func(r *scrubbed) { r.Seen, r.Ended, r.Failed = time.Time{}, time.Time{}, time.Time{} })
}

// openSource opens a disk that no copy uses. If a read fails, the disk is verified at once, which repairs or reports the damage.
func (sg *Storage) openSource(vm, disk string) (snapshot.Source, error) {
	it := item{client.DiskData, vm, disk}
	return snapshot.OpenIdle(sg.pathOf(it), func() { sg.suspect(it) })
}

// items lists what this host verifies, in order.
func (sg *Storage) items(s *registry.Snapshot) (list []item, err error) {
	all, err := sg.transfer.Inventory()
	for vm, names := range all {
		for _, name := range names {
			list = append(list, item{client.SnapshotData, vm, name})
		}
	}
	for vm, files := range s.Storage[sg.records.Self()].VMs {
		for disk := range files.Disks {
			list = append(list, item{client.DiskData, vm, disk})
		}
	}
	for _, v := range s.VMs {
		for _, disk := range v.Spec.StoreDisks() {
			list = append(list, item{client.StoreData, v.Name, disk})
		}
	}
	slices.SortFunc(list, item.compare)
	return list, err
}

// isInUse reports whether an item is a disk that is written, or is about to be.
func (sg *Storage) isInUse(s *registry.Snapshot, it item) bool {
	if it.Kind != client.DiskData {
		return false
	}
	v, exists := s.VM(it.VM)
	_, detached := specs.DetachedDisk(v, it.Name)
	file := s.Storage[sg.records.Self()].VMs[it.VM].Disks[it.Name]
	return file.Open || exists && s.Provisioning(v) != nil || sg.table.HasReplica(it.VM) && !detached && file.SetAside == ""
}

// followPrimary takes over the verdict on a disk from the verifications by its VM's primary, which may be nil.
func (r *scrubbed) followPrimary(completed *client.VerifyRun, isPrimary bool, now time.Time) {
	if r.Damage.Kind != "" && !r.InUse {
		r.InUse, r.Damage.Found = true, now // this makes a verification due
	}
	if completed != nil && completed.Ended.After(cmp.Or(r.Damage.Found, r.Ended)) && (isPrimary || completed.Copies > 1) {
		r.Ended, r.Damage, r.Findings, r.InUse, r.Followed = completed.Ended, client.Damage{}, nil, false, true // the run reports what it has left
	}
}

// isDue reports whether an item has to be verified. every is 0 if its VM has no schedule, and changed says that damage may have ended.
func (r scrubbed) isDue(every time.Duration, changed bool, now time.Time) bool {
	passed := func(since time.Time, d time.Duration) bool { return now.Sub(since).Abs() >= d } // the clock may have been set back
	soon := min(cmp.Or(every, observe.VerifyAgain), observe.VerifyAgain)
	switch {
	case !passed(r.Failed, soon):
		return false
	case changed, r.Seen.IsZero() && r.Ended.IsZero():
		return true
	case r.isDamaged(): // a host with a sound copy may have returned
		return passed(r.Ended, soon)
	case every == 0:
		return false
	case !r.Ended.IsZero():
		return passed(r.Ended, every)
	case r.Kind == client.SnapshotData:
		return passed(snapshot.Time(r.Name), every)
	}
	return passed(r.Seen, soon) // it may lack checksums
}

func (sg *Storage) pathOf(it item) string {
	if it.Kind == client.SnapshotData {
		return filepath.Join(sg.local.SnapshotsOf(it.VM), it.Name)
	}
	return sg.local.DiskDir(it.VM).Resolve(it.Name)
}

// changed returns a time that differs after an item was replaced or written.
func (sg *Storage) changed(it item) time.Time {
	if it.Kind == client.SnapshotData {
		return snapshot.Changed(sg.pathOf(it)).UTC()
	}
	if info, err := os.Lstat(sg.pathOf(it)); err == nil {
		return info.ModTime().UTC()
	}
	return time.Time{}
}

// scrubItem verifies and repairs an item, and records the outcome. It returns the zero Damage if the item is sound or gone.
func (sg *Storage) scrubItem(ctx context.Context, c *etcd.Client, it item, plan client.Verification) (d client.Damage, err error) {
	switch it.Kind {
	case client.StoreData:
		sg.remindStore(ctx, it, plan)
		return d, nil
	case client.SnapshotData:
		d, err = sg.scrubSnapshot(ctx, it, plan.Rate)
	default:
		d, err = sg.scrubDisk(ctx, it, plan.Rate)
	}
	now, changed := time.Now().UTC(), sg.changed(it)
	switch {
	case ctx.Err() != nil, errors.Is(err, filedisk.ErrChanging):
		return client.Damage{}, cmp.Or(ctx.Err(), err)
	case errors.Is(err, fs.ErrNotExist):
		return client.Damage{}, nil
	case err != nil:
		sg.scrubbed.change(it, func(r *scrubbed) { r.Failed = now })
		sg.records.Complain(ctx, c, it.VM, fmt.Sprintf("%s could not be verified on %s: %v", it.Name, sg.records.Self(), err))
		return client.Damage{}, err
	case d != client.Damage{}:
		d.Kind, d.VM, d.Name, d.Where, d.Found, d.Detail = it.Kind, it.VM, it.Name, sg.records.Self(), now, fmt.Sprintf("%.500s", d.Detail)
	}
	isNews := false
	sg.scrubbed.change(it, func(r *scrubbed) {
		isNews = d.Repaired || d.Kind != "" && !r.isDamaged()
		r.Ended, r.Failed, r.Changed, r.Damage, r.InUse, r.Followed = now, time.Time{}, changed, d, false, false
	})
	if isNews {
		sg.records.RecordEvent(ctx, c, it.VM, client.Event{Kind: "trouble", Text: d.String()})
	}
	sg.local.Kick()
	return d, nil
}

// remindStore has a store verify a disk, unless it has done so within the VM's period. The hosts' checks fetch the findings.
func (sg *Storage) remindStore(ctx context.Context, it item, plan client.Verification) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	found, err := nbd.Verify(ctx, it.Name, wire.Verify{Begin: true, Unless: plan.Every, Rate: plan.Rate})
	sg.scrubbed.change(it, func(r *scrubbed) {
		if err != nil || found.Error != "" || found.Unchecked != "" { // the checks report those too
			r.Failed = time.Now().UTC()
		} else if !found.Running && found.Age > 0 {
			r.Ended = time.Now().UTC().Add(-time.Duration(min(found.Age, 1<<32)) * time.Second)
		}
	})
}

func (sg *Storage) scrubSnapshot(ctx context.Context, it item, rate uint64) (client.Damage, error) {
	damage := snapshot.Scrub(ctx, sg.pathOf(it), newPacer(ctx, rate))
	if !errors.Is(damage, snapshot.ErrDamaged) {
		return client.Damage{}, damage
	}
	from, err := sg.transfer.Replace(ctx, snapshots.Suspect{VM: it.VM, Name: it.Name})
	if client.Missing(err) {
		return client.Damage{}, fs.ErrNotExist
	}
	if err != nil {
		return client.Damage{Detail: fmt.Sprintf("%v (%v)", damage, err)}, nil
	}
	return client.Damage{Repaired: true, Detail: "it was copied again from " + from}, nil
}

// newPacer returns a function that waits for as long as some bytes may take at a rate in bytes a second.
func newPacer(ctx context.Context, rate uint64) func(bytes uint64) {
	last := time.Now()
	return func(bytes uint64) {
		if wait := time.Duration(bytes*uint64(time.Second)/rate) - time.Since(last); wait > 0 {
			select {
			case <-ctx.Done():
			case <-time.After(wait):
			}
		}
		last = time.Now()
	}
}
