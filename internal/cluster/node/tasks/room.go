// SPDX-License-Identifier: Apache-2.0

package tasks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
	"tandem/internal/host"
	"tandem/internal/host/snapshot"
)

// Room decides whether a host has the space and the memory for a task, in addition to its VMs and its other tasks.
type Room struct {
	local   *local.Host
	records *records.Records
	peers   *peers.Peers

	claiming sync.Mutex // held from checking a reservation until it is recorded
}

// Reserve reserves space and memory for the task, instead of its earlier reservation. It fails if n.Host lacks them. The task's next
// phase runs on that host.
func (r *Run) Reserve(ctx context.Context, n registry.Need) error {
	rm := r.runner.Room
	rm.claiming.Lock()
	defer rm.claiming.Unlock()
	_, s, err := rm.records.Load(ctx)
	if err == nil {
		err = checkStores(ctx, s, r.ID, n)
	}
	switch {
	case err != nil, n.Host == "":
	case n.Host == rm.records.Self():
		err = rm.check(s, r.ID, n)
	default:
		peer, _ := s.Node(n.Host)
		err = rm.peers.AskPeer(ctx, peer, peers.PeerTime, "POST", "tasks/"+r.ID+"/room", n, nil)
	}
	if err != nil {
		return err
	}
	return r.save(ctx, func(t *registry.Task) { t.Need = n })
}

// Release gives up the task's reservation on its host, but keeps those in stores.
func (r *Run) Release() {
	r.change(func(t *registry.Task) { t.Need = registry.Need{Stores: t.Need.Stores} })
}

// Check fails if this host lacks the space or the memory that a task is about to reserve.
func (rm *Room) Check(ctx context.Context, id string, n registry.Need) (struct{}, error) {
	_, s, err := rm.records.Load(ctx)
	if err == nil {
		err = rm.check(s, id, n)
	}
	return struct{}{}, err
}

// use is what a host has reserved for its VMs and tasks.
type use struct {
	tasks  registry.Need
	copies uint64 // the number of replicas that run here
	memory uint64 // their memory in bytes, whether or not their guests have touched it yet
}

// useOf adds up the VMs and the tasks of a host, without the task with the ID except.
func useOf(s *registry.Snapshot, host, except string) (u use) {
	for _, t := range s.Tasks {
		if n := t.Unwritten(); n.Host == host && t.ID != except {
			u.tasks.Snapshots, u.tasks.Disks, u.tasks.Memory = u.tasks.Snapshots+n.Snapshots, u.tasks.Disks+n.Disks, u.tasks.Memory+n.Memory
		}
	}
	for vm, copies := range s.Copies {
		if copies[host].Alive {
			u.copies, u.memory = u.copies+1, u.memory+uint64(s.States[vm].Memory)
		}
	}
	return u
}

// For each copy of a VM, tasks leave this much space beyond snapshot.SmallReserve, up to a share of the file system.
const (
	headroomBytes   = 1 << 30
	headroomPercent = 4
)

// reserve returns the space that must stay free: the small reserve, and the headroom divided by divisor.
func (u use) reserve(divisor uint64) snapshot.Reserve {
	r := snapshot.SmallReserve
	return snapshot.Reserve{Percent: r.Percent + min(u.copies, 1)*headroomPercent/divisor, Limit: r.Limit + u.copies*headroomBytes/divisor}
}

func (rm *Room) check(s *registry.Snapshot, id string, n registry.Need) error {
	u := useOf(s, rm.records.Self(), id)
	if n.Memory > 0 {
		total, err := host.MemInfo("MemTotal")
		available, other := host.MemInfo("MemAvailable")
		if left := min(available, total-int64(u.memory)) - int64(u.tasks.Memory); err == nil && other == nil && uint64(max(left, 0)) < n.Memory {
			return api.Failf(http.StatusConflict, "the task needs %d MiB of memory on %s, whose VMs and other tasks leave %d MiB: ask a host with more free memory",
				n.Memory>>20, rm.records.Self(), max(left, 0)>>20)
		}
	}
	err := rm.checkSpace(n, u.tasks, u.reserve(1))
	switch others := (u.tasks.Snapshots + u.tasks.Disks) >> 20; {
	case !errors.Is(err, syscall.ENOSPC):
		return err
	case others > 0:
		err = fmt.Errorf("%w, or wait for other tasks, which have claimed %d MiB of that", err, others)
	}
	return api.Failf(http.StatusInsufficientStorage, "%s has no room for this task: %w", rm.records.Self(), err)
}

// checkSpace checks the free space, but only on the file systems that n needs.
func (rm *Room) checkSpace(n, others registry.Need, r snapshot.Reserve) error {
	if n.Snapshots == 0 && n.Disks == 0 {
		return nil
	}
	snapshots, disks := filepath.Join(rm.local.State, local.SnapshotsDir), filepath.Join(rm.local.State, local.DisksDir)
	check := func(dir string, own, others uint64) error {
		if own == 0 {
			return nil
		}
		return snapshot.CheckRoom(dir, own+others, r)
	}
	if snapshot.SameFileSystem(snapshots, disks) {
		return check(disks, n.Snapshots+n.Disks, others.Snapshots+others.Disks)
	}
	return cmp.Or(check(snapshots, n.Snapshots, others.Snapshots), check(disks, n.Disks, others.Disks))
}

// guardEvery is how often a task that writes looks at the free space.
const guardEvery = 50 * time.Millisecond

// guardRoom aborts a task when half of the headroom is used up. The task's reservation is only an estimate, and others write to the drive too.
func (r *Run) guardRoom(ctx context.Context) {
	rm, t := r.runner.Room, r.Task()
	if t.Committed || t.Need.Snapshots+t.Need.Disks == 0 {
		return
	}
	u := use{copies: 1}
	if _, s, err := rm.records.Load(ctx); err == nil {
		u = useOf(s, t.Host, "")
	}
	local.Every(ctx, guardEvery, func() {
		if errors.Is(rm.checkSpace(registry.Need{Snapshots: min(t.Need.Snapshots, 1), Disks: min(t.Need.Disks, 1)}, registry.Need{}, u.reserve(2)), syscall.ENOSPC) {
			r.interrupt(fmt.Errorf("%s has almost no space left, and its VMs need the rest: delete snapshots or add space, and try again", t.Host))
		}
	})
}
