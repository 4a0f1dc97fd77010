// SPDX-License-Identifier: Apache-2.0

package power

import (
	"context"
	"net/http"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// GroupTime is how long the VMs of one start order are waited for before the next ones start.
const GroupTime = 2 * time.Minute

// Start starts the VMs of the last shutdown, for a power cut that ended before any server went down.
func (m *Manager) Start(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, GroupTime)
	defer cancel()
	if _, _, err := m.records.Load(ctx); err != nil {
		return nil, err
	}
	var vms []string
	var isFirst bool
	err := m.records.Retry(ctx, func(c *etcd.Client, s *registry.Snapshot) error {
		vms, isFirst = []string{}, false
		if s.Shutdown == nil {
			return nil
		}
		if underWay(s) {
			return api.Failf(http.StatusConflict, "the guests are still being shut down: try again when tandem cluster shutdown has ended")
		}
		for _, v := range waiting(s) {
			vms = append(vms, v.Name)
		}
		isFirst = !s.Shutdown.Starting
		return markStarting(ctx, c, s)
	})
	if err == nil && isFirst {
		m.showStart(ctx)
	}
	return vms, err
}

// markStarting records that the VMs are to start. The daemon that does so first also begins the task that shows the start.
func markStarting(ctx context.Context, c *etcd.Client, s *registry.Snapshot) error {
	next := *s.Shutdown
	next.Starting = true
	return c.SaveShutdown(ctx, s, &next)
}

// starting is the task that shows the progress of a start. It only watches: the record of the shutdown drives the start.
type starting struct{}

func (*starting) Phases() []tasks.Phase {
	follow := func(ctx context.Context, r *tasks.Run) error {
		return r.Follow(ctx, func(s *registry.Snapshot) (bool, error) { return s.Shutdown == nil || !s.Shutdown.Starting, nil })
	}
	return []tasks.Phase{{Name: "start", Doing: "starting the VMs in their order", Do: follow, Commits: true}}
}

func (*starting) Undo(context.Context, *tasks.Run) error { return nil }

func (m *Manager) showStart(ctx context.Context) {
	q := tasks.Request{Kind: client.TaskClusterStart, Text: "start the guests after the shutdown of the cluster", Work: &starting{},
		Accept: func(context.Context, *tasks.Run) error { return nil }}
	if _, err := m.tasks.Begin(ctx, q); err != nil {
		m.local.Log.Warn("work goes on without a task", "work", q.Text, "err", err)
	}
}

// StartAfterShutdown does the next step of starting the VMs of a shutdown, if one is due. Any server may do it.
func (m *Manager) StartAfterShutdown(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) error {
	group, next, due := nextGroup(s, m.health.GuestIsUp, now)
	if !due {
		return nil
	}
	if next != nil && !s.Shutdown.Starting { // the first group follows in the next pass
		err := markStarting(ctx, c, s)
		if err == nil {
			m.local.Go(func() { m.showStart(ctx) })
		}
		return err
	}
	if len(group) == 0 {
		return c.SaveShutdown(ctx, s, next)
	}
	for _, v := range group {
		v.Revision++
		v.Asked, v.Told = v.Revision, now.Unix()
		if err := c.SaveVM(ctx, s, v); err != nil {
			return err // another server may be doing the same
		}
		m.records.RecordEvent(ctx, c, v.Name, client.Event{Kind: "asked", Cause: records.CausePowerOn, Text: "start again after the shutdown of the cluster"})
	}
	return nil
}

// nextGroup returns either the VMs to start now, or the next record. The record names a group as awaited before any of its VMs
// starts, so that no server, and no daemon after a crash, can find the group started and not awaited.
func nextGroup(s *registry.Snapshot, isUp func(vm string) bool, now time.Time) (group []registry.VM, next *registry.Shutdown, due bool) {
	r := s.Shutdown
	if r == nil || underWay(s) {
		return nil, nil, false
	}
	left := waiting(s)
	if len(left) == 0 {
		return nil, nil, true
	}
	for _, e := range left {
		if v, _ := s.VM(e.Name); slices.Contains(r.Awaited, e.Name) && !observe.IsOn(s, v) {
			group = append(group, v)
		}
	}
	if len(group) > 0 {
		return group, nil, true
	}
	booting := slices.ContainsFunc(r.Awaited, func(vm string) bool { return !isUp(vm) })
	powerIsBack := r.Starting || hasBooted(s)
	awaitsGroup := booting && now.Sub(r.Since).Abs() < GroupTime
	if !powerIsBack || awaitsGroup {
		return nil, nil, false
	}
	orderOf := func(e registry.ShutDownVM) int { v, _ := s.VM(e.Name); return v.Spec.StartOrder }
	first := orderOf(slices.MinFunc(left, func(a, b registry.ShutDownVM) int { return orderOf(a) - orderOf(b) }))
	next = &registry.Shutdown{Starting: true, Since: now.UTC()}
	for _, e := range left {
		if orderOf(e) == first {
			next.Awaited = append(next.Awaited, e.Name)
		}
		// A VM that lost power before it had shut down restarts by itself. The others leave the list when they are started.
		if v, _ := s.VM(e.Name); orderOf(e) != first || !observe.IsOn(s, v) {
			next.VMs = append(next.VMs, e)
		}
	}
	return nil, next, true
}

// waiting returns the VMs of the record that no operator has started, stopped or replaced since.
func waiting(s *registry.Snapshot) []registry.ShutDownVM {
	return slices.DeleteFunc(slices.Clone(s.Shutdown.VMs), func(e registry.ShutDownVM) bool {
		v, exists := s.VM(e.Name)
		return !exists || !v.Made.Equal(e.Made) || !v.Power || v.Asked != e.Asked
	})
}

// underWay reports whether a daemon is still shutting the guests down.
func underWay(s *registry.Snapshot) bool {
	return s.Shutdown.By != "" && slices.ContainsFunc(s.Nodes, func(h client.Node) bool { return s.Alive[h.Name].Boot == s.Shutdown.By })
}

// hasBooted reports whether some server has booted since the shutdown, which shows that the power is back.
func hasBooted(s *registry.Snapshot) bool {
	return slices.ContainsFunc(s.Nodes, func(h client.Node) bool {
		a, up := s.Alive[h.Name]
		return up && a.HostBoot != s.Shutdown.Boots[h.Name]
	})
}
