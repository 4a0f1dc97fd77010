// SPDX-License-Identifier: Apache-2.0

package snapshots

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/snapshot"
)

// The host of a VM's primary takes its scheduled snapshots. A snapshot's name is added to the schedule's record before the
// snapshot is begun, so a crash cannot leave one that the schedule does not know.
//
// The rule for deleting: a schedule deletes only snapshots that its record names, and only once Keep newer ones are complete and
// at least as safe against the loss of a host (outdated). For a host that does not answer, it relies on that host's last
// inventory in etcd. If there is none and the host may return, it deletes nothing.

// Scheduler takes snapshots by schedule.
type Scheduler struct {
	local   *local.Host
	records *records.Records
	catalog *Catalog
	take    func(ctx context.Context, vm string, number uint64) error
	taking  busy
}

// NewScheduler connects a Scheduler to the parts that it uses.
func NewScheduler(lh *local.Host, rc *records.Records, catalog *Catalog, take func(ctx context.Context, vm string, number uint64) error) *Scheduler {
	return &Scheduler{local: lh, records: rc, catalog: catalog, take: take}
}

const (
	LeastEvery = time.Minute
	MostEvery  = 366 * 24 * time.Hour
	mostKeep   = 1000
	againAfter = 10 * time.Minute // the delay after a snapshot has failed
)

// Set gives a VM a schedule of snapshots.
func (sc *Scheduler) Set(ctx context.Context, name string, q client.ScheduleRequest) (client.Schedule, error) {
	c, s, v, err := sc.records.LoadVM(ctx, name)
	if err != nil {
		return client.Schedule{}, err
	}
	switch every := time.Duration(min(q.Every, 1<<30)) * time.Second; {
	case every < LeastEvery || every > MostEvery:
		return client.Schedule{}, api.Refuse("a snapshot every %v: choose %v to %d days", every, LeastEvery, MostEvery/(24*time.Hour))
	case q.Keep < 1 || q.Keep > mostKeep:
		return client.Schedule{}, api.Refuse("%d snapshots to keep: choose 1 to %d", q.Keep, mostKeep)
	case s.Template(v):
		return client.Schedule{}, api.Refuse("%s is a template, and never runs", v.Name)
	}
	next := registry.Schedule{Every: q.Every, Keep: q.Keep, Next: time.Now().UTC()}
	if q.First != nil {
		next.Next = q.First.UTC()
	}
	var lost []string
	if old := s.Schedule(v); old != nil {
		next.Taken, lost = old.Taken, lossOfChange(v.Name, *old, next, time.Now())
		if ahead := old.Next.Sub(next.Next); q.First == nil { // It keeps its time of day, also with a shorter interval, or if it is overdue.
			next.Next = old.Next.Add(-max(ahead, 0).Truncate(time.Duration(q.Every) * time.Second))
		}
	}
	if err := api.Gate(ctx, lost...); err != nil {
		return client.Schedule{}, err
	}
	if err := c.SaveSide(ctx, s, v, &next); err != nil {
		return client.Schedule{}, err
	}
	sc.records.RecordRequest(ctx, c, v.Name, 0, "a snapshot every %v, of which the newest %d are kept", time.Duration(q.Every)*time.Second, q.Keep)
	return observe.ScheduleOf(next), nil
}

// lossOfChange names the snapshots that a changed schedule would delete sooner than the old one, because it keeps fewer or reaches
// less far back.
func lossOfChange(vm string, old, next registry.Schedule, now time.Time) []string {
	reach := func(r registry.Schedule) float64 { return float64(r.Every) * float64(r.Keep) }
	n := 0
	if next.Keep < old.Keep {
		n = len(old.Taken) - next.Keep
	}
	for i, name := range old.Taken {
		if reach(next) < reach(old) && now.Sub(snapshot.Time(name)).Seconds() > reach(next) {
			n = max(n, i+1)
		}
	}
	if n <= 0 {
		return nil
	}
	return []string{fmt.Sprintf("the new schedule would soon delete %d of the %d scheduled snapshots of %s, up to %s", n, len(old.Taken), vm, old.Taken[n-1])}
}

// Remove ends a VM's schedule. Its snapshots stay.
func (sc *Scheduler) Remove(ctx context.Context, name string) (struct{}, error) {
	c, s, v, err := sc.records.LoadVM(ctx, name)
	if err != nil {
		return struct{}{}, err
	}
	if s.Schedule(v) == nil {
		return struct{}{}, api.NotFound("snapshot schedule", "for "+v.Name)
	}
	if err := c.SaveSide[registry.Schedule](ctx, s, v, nil); err != nil {
		return struct{}{}, err
	}
	sc.records.RecordRequest(ctx, c, v.Name, 0, "no more scheduled snapshots")
	return struct{}{}, nil
}

// KeepSnapshots begins the snapshots that are due, of VMs whose primary is here.
func (sc *Scheduler) KeepSnapshots(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) (failed error) {
	for _, v := range s.VMs {
		r, in := s.Schedule(v), observe.InstanceOf(s, v)
		_, waits := tasks.InTheWay(s, Locks(v.Name))
		if r == nil || waits || now.Before(r.Next) || v.Deleted {
			continue
		}
		runsHere := in.Primary == cluster.Copy{Host: sc.records.Self(), State: cluster.Running}
		gettingBackup := in.Count(cluster.Cloning, cluster.Syncing) > 0
		if !runsHere || gettingBackup || observe.ArrivalOf(s, v) != nil {
			continue
		}
		if !sc.taking.Begin(v.Name) {
			continue
		}
		number := uint64(now.UnixMilli())
		r.Next = nextDue(r.Next, time.Duration(r.Every)*time.Second, now)
		r.Taken = append(slices.Clone(r.Taken), snapshot.Name(number))
		if err := c.SaveSide(ctx, s, v, r); err != nil {
			sc.taking.End(v.Name)
			failed = errors.Join(failed, err)
			continue
		}
		sc.local.Go(func() {
			defer sc.taking.End(v.Name)
			sc.takeScheduled(ctx, v, number)
		})
	}
	return failed
}

// busy is the set of VMs of which this host is taking a scheduled snapshot. A second snapshot would abort the first.
type busy struct {
	mu  sync.Mutex
	vms map[string]bool
}

func (b *busy) Begin(vm string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.vms[vm] {
		return false
	}
	if b.vms == nil {
		b.vms = map[string]bool{}
	}
	b.vms[vm] = true
	return true
}

func (b *busy) End(vm string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.vms, vm)
}

// nextDue returns the first time after now at which a snapshot is due.
func nextDue(due time.Time, every time.Duration, now time.Time) time.Time {
	if missed := now.Sub(due); missed >= 0 {
		due = due.Add((missed/every + 1) * every)
	}
	return due
}

// takeScheduled takes a scheduled snapshot, after any that is in progress, and deletes those that are too old.
func (sc *Scheduler) takeScheduled(ctx context.Context, v registry.VM, number uint64) {
	for ctx.Err() == nil {
		list, _ := sc.catalog.allSnapshots(ctx, v.Name)
		if !slices.ContainsFunc(list, func(s client.SnapshotInfo) bool { return s.State == client.SnapshotTaking }) {
			break
		}
		time.Sleep(local.Tick)
	}
	trouble := sc.take(ctx, v.Name, number)
	if trouble == nil { // Older snapshots have two copies, so wait for the second copy of this one before deleting any.
		sc.catalog.awaitCopy(ctx, v.Name, snapshot.Name(number))
	}
	err := sc.records.Retry(ctx, func(c *etcd.Client, s *registry.Snapshot) error {
		r := s.Schedule(v)
		if now, _ := s.VM(v.Name); r == nil || !now.Is(v) {
			return records.ErrForgotten
		}
		r.Trouble = ""
		if trouble != nil {
			r.Trouble = trouble.Error()
			if again := time.Now().UTC().Add(againAfter); again.Before(r.Next) {
				r.Next = again
			}
		}
		r.Taken = sc.thin(ctx, c, s, v.Name, r.Taken, r.Keep)
		return c.SaveSide(ctx, s, v, r)
	})
	if c, lost := sc.records.Connected(); trouble != nil && err == nil && lost == nil {
		sc.records.RecordEvent(ctx, c, v.Name, client.Event{Kind: "trouble", Cause: records.CauseSnapshotFailed, Text: fmt.Sprintf("the scheduled snapshot %s: %v", snapshot.Name(number), trouble)})
	}
}

// thin deletes the scheduled snapshots that newer ones have replaced, and returns the names of those that are left.
func (sc *Scheduler) thin(ctx context.Context, c *etcd.Client, s *registry.Snapshot, vm string, taken []string, keep int) []string {
	list, silent, err := sc.catalog.snapshotsOfAll(ctx, vm)
	if err != nil {
		return taken
	}
	reported, err := c.Inventories(ctx)
	if err != nil || !addSilentCopies(list, vm, silent, reported) {
		return taken
	}
	left, old := outdated(taken, list, len(silent) > 0, keep)
	for _, at := range old {
		at.Hosts = slices.DeleteFunc(at.Hosts, func(host string) bool { // They remove their copies when they return.
			return slices.ContainsFunc(silent, func(h client.Node) bool { return h.Name == host })
		})
		if s.ReadsSnapshot(vm, at.Name) {
			left = append(left, at.Name)
		} else if err := sc.catalog.DropSnapshot(ctx, vm, at); err != nil {
			sc.local.Log.Warn("an old snapshot can't be deleted", "vm", vm, "snapshot", at.Name, "err", err)
			left = append(left, at.Name)
		}
	}
	slices.Sort(left)
	return left
}

// addSilentCopies adds the copies that silent hosts have last reported to a list of a VM's
// snapshots. It reports false if the copies of a host that may return are unknown.
func addSilentCopies(list []client.SnapshotInfo, vm string, silent []client.Node, reported map[string]registry.Inventory) bool {
	for _, h := range silent {
		has, known := reported[h.Name]
		if !known && h.Dead == "" {
			return false
		}
		for i := range list {
			if has.Has(vm, list[i].Name) {
				list[i].Hosts = append(list[i].Hosts, h.Name)
			}
		}
	}
	return true
}

// outdated divides a schedule's snapshots into those that stay and those to delete. A snapshot is deleted once keep newer ones are
// at least as safe: each is on two hosts, or on the only host that has the old snapshot. A snapshot that no host lists has failed
// or was deleted, so it is forgotten, unless a host is silent and may have it.
func outdated(taken []string, there []client.SnapshotInfo, silent bool, keep int) (left []string, old []client.SnapshotInfo) {
	twice, once := 0, map[string]int{} // newer snapshots that stay: on two hosts, and by their only host
	for _, name := range slices.Backward(taken) {
		i := slices.IndexFunc(there, func(s client.SnapshotInfo) bool { return s.Name == name && s.State != client.SnapshotFailed })
		if i < 0 || there[i].State != client.SnapshotWhole {
			if i >= 0 || silent {
				left = append(left, name)
			}
			continue
		}
		switch s, single := there[i], len(there[i].Hosts) < 2; {
		case twice >= keep, single && twice+once[s.Host] >= keep:
			old = append(old, s)
		case single:
			left = append(left, name)
			once[s.Host]++
		default:
			left = append(left, name)
			twice++
		}
	}
	return left, old
}

// Unschedule keeps a VM's schedule from deleting a snapshot.
func (sc *Scheduler) Unschedule(ctx context.Context, vm, name string) error {
	return sc.records.Retry(ctx, func(c *etcd.Client, s *registry.Snapshot) error {
		v, _ := s.VM(vm)
		r := s.Schedule(v)
		if r == nil || !slices.Contains(r.Taken, name) {
			return nil
		}
		r.Taken = slices.DeleteFunc(r.Taken, func(taken string) bool { return taken == name })
		return c.SaveSide(ctx, s, v, r)
	})
}
