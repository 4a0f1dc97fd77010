// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"tandem/cluster"
	"tandem/etcd"
	"tandem/host/snapshot"
	"tandem/registry"
)

// Snapshots by schedule are taken by the host of the VM's primary. The record has the name of one
// before it is begun, so none is forgotten, and only those that it names are deleted as newer ones
// come.

// ScheduleRequest has snapshots of a VM taken by themselves.
type ScheduleRequest struct {
	Every int64      `json:"every_seconds"`
	Keep  int        `json:"keep"`            // the newest so many of them
	First *time.Time `json:"first,omitempty"` // default: now
}

const (
	leastEvery = time.Minute
	mostEvery  = 366 * 24 * time.Hour
	mostKeep   = 1000
	againAfter = 10 * time.Minute // one was given up
)

func (n *Node) putSchedule(r *http.Request) (any, error) {
	q, c, s, v, err := askedOf[ScheduleRequest](n, r)
	if err != nil {
		return nil, err
	}
	switch every := time.Duration(min(q.Every, 1<<30)) * time.Second; {
	case every < leastEvery || every > mostEvery:
		return nil, refuse("a snapshot every %v: choose %v to %d days", every, leastEvery, mostEvery/(24*time.Hour))
	case q.Keep < 1 || q.Keep > mostKeep:
		return nil, refuse("%d snapshots to keep: choose 1 to %d", q.Keep, mostKeep)
	case s.Template(v):
		return nil, refuse("%s is a template, and never runs", v.Name)
	}
	next := registry.Schedule{Made: v.Made, Every: q.Every, Keep: q.Keep, Next: time.Now().UTC()}
	if q.First != nil {
		next.Next = q.First.UTC()
	}
	if old := s.Schedule(v); old != nil {
		next.Taken = old.Taken
	}
	if err := c.SaveSchedule(r.Context(), s, v.Name, &next); err != nil {
		return nil, err
	}
	n.asked(r, c, v.Name, 0, "a snapshot every %v, of which the newest %d are kept", time.Duration(q.Every)*time.Second, q.Keep)
	return scheduleOf(next), nil
}

func scheduleOf(r registry.Schedule) Schedule {
	return Schedule{r.Every, r.Keep, r.Next, r.Taken, r.Trouble}
}

// deleteSchedule ends it; the snapshots stay.
func (n *Node) deleteSchedule(r *http.Request) (any, error) {
	c, s, v, err := n.lookVM(r)
	if err != nil {
		return nil, err
	}
	if s.Schedule(v) == nil {
		return nil, missing("snapshot schedule for", v.Name)
	}
	if err := c.SaveSchedule(r.Context(), s, v.Name, nil); err != nil {
		return nil, err
	}
	n.asked(r, c, v.Name, 0, "no more scheduled snapshots")
	return struct{}{}, nil
}

// keepSnapshots begins the snapshots that are due, of VMs whose primary is here.
func (n *Node) keepSnapshots(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) {
	for _, v := range s.VMs {
		r, in := s.Schedule(v), instanceOf(s, v)
		if r == nil || now.Before(r.Next) || v.Deleted || in.Primary != (cluster.Copy{Host: n.set.Name, State: cluster.Running}) || in.Count(cluster.Cloning, cluster.Syncing) > 0 || !n.keeping.begin(v.Name) {
			continue
		}
		number := uint64(now.UnixMilli())
		r.Next = after(r.Next, time.Duration(r.Every)*time.Second, now)
		r.Taken = append(slices.Clone(r.Taken), snapshot.Name(number))
		if c.SaveSchedule(ctx, s, v.Name, r) != nil {
			n.keeping.end(v.Name) // the next look knows better
			continue
		}
		n.wg.Go(func() {
			defer n.keeping.end(v.Name)
			n.keepSnapshot(ctx, v, number)
		})
	}
}

// busy are VMs of which a scheduled snapshot is being taken here: a second one would end the first.
type busy struct {
	mu  sync.Mutex
	vms map[string]bool
}

func (b *busy) begin(vm string) bool {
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

func (b *busy) end(vm string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.vms, vm)
}

// after is the first time behind now that is due.
func after(due time.Time, every time.Duration, now time.Time) time.Time {
	if missed := now.Sub(due); missed >= 0 {
		due = due.Add((missed/every + 1) * every)
	}
	return due
}

// keepSnapshot takes one, behind one that somebody else has asked for, and deletes those that are too
// old.
func (n *Node) keepSnapshot(ctx context.Context, v registry.VM, number uint64) {
	for ctx.Err() == nil {
		list, _ := n.allSnapshots(ctx, v.Name)
		if !slices.ContainsFunc(list, func(s SnapshotInfo) bool { return s.State == SnapshotTaking }) {
			break
		}
		time.Sleep(tick)
	}
	_, trouble := n.takeSnapshot(ctx, v.Name, number, func(snapshot.Progress) {})
	if trouble == nil { // Older snapshots are on two hosts, and are not given up for one that is not yet.
		n.awaitCopy(ctx, v.Name, snapshot.Name(number))
	}
	err := n.retry(ctx, func(c *etcd.Client, s *registry.Snapshot) error {
		r := s.Schedule(v)
		if r == nil {
			return errForgotten
		}
		r.Trouble = ""
		if trouble != nil {
			r.Trouble = trouble.Error()
			if again := time.Now().UTC().Add(againAfter); again.Before(r.Next) {
				r.Next = again
			}
		}
		r.Taken = n.thin(ctx, c, s, v.Name, r.Taken, r.Keep)
		return c.SaveSchedule(ctx, s, v.Name, r)
	})
	if c, lost := n.connected(); trouble != nil && err == nil && lost == nil {
		n.recordEvent(ctx, c, v.Name, registry.Event{Kind: "trouble", Cause: causeSnapshotFailed, Text: fmt.Sprintf("the scheduled snapshot %s: %v", snapshot.Name(number), trouble)})
	}
}

// thin deletes the snapshots of a schedule that newer ones have replaced, and returns the names of those that are left.
func (n *Node) thin(ctx context.Context, c *etcd.Client, s *registry.Snapshot, vm string, taken []string, keep int) []string {
	list, silent, err := n.snapshotsOfAll(ctx, vm)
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
			return slices.ContainsFunc(silent, func(h registry.Node) bool { return h.Name == host })
		})
		if s.ReadsSnapshot(vm, at.Name) {
			left = append(left, at.Name)
		} else if err := n.dropSnapshot(ctx, vm, at); err != nil {
			n.opt.Log.Warn("an old snapshot can't be deleted", "vm", vm, "snapshot", at.Name, "err", err)
			left = append(left, at.Name)
		}
	}
	slices.Sort(left)
	return left
}

// addSilentCopies adds the copies that silent hosts have last reported to a list of a VM's
// snapshots. It reports false if the copies of a host that may return are unknown.
func addSilentCopies(list []SnapshotInfo, vm string, silent []registry.Node, reported map[string]registry.Inventory) bool {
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

// outdated parts the snapshots that a schedule has taken. A snapshot is old once keep newer ones are
// at least as safe: they are on two hosts, or on the only host that has it. One that no host has was
// given up, or deleted by somebody, unless a host is silent that may have it.
func outdated(taken []string, there []SnapshotInfo, silent bool, keep int) (left []string, old []SnapshotInfo) {
	twice, once := 0, map[string]int{} // newer snapshots that stay: on two hosts, and by their only host
	for _, name := range slices.Backward(taken) {
		i := slices.IndexFunc(there, func(s SnapshotInfo) bool { return s.Name == name && s.State != SnapshotFailed })
		if i < 0 || there[i].State != SnapshotWhole {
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

// unschedule keeps a VM's schedule from deleting a snapshot.
func (n *Node) unschedule(ctx context.Context, vm, name string) error {
	return n.retry(ctx, func(c *etcd.Client, s *registry.Snapshot) error {
		v, _ := s.VM(vm)
		r := s.Schedule(v)
		if r == nil || !slices.Contains(r.Taken, name) {
			return nil
		}
		r.Taken = slices.DeleteFunc(r.Taken, func(taken string) bool { return taken == name })
		return c.SaveSchedule(ctx, s, vm, r)
	})
}

// on reports whether a VM is to run: not one that has powered off by itself.
func on(s *registry.Snapshot, v registry.VM) bool {
	in := instanceOf(s, v)
	return v.Power && (in.Primary.State != cluster.PoweredOff || cluster.Revision(v.Asked) > in.Revision)
}
