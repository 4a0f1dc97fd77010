// SPDX-License-Identifier: Apache-2.0

package power

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// ShutDown shuts all guests down, those with the highest start order first. Without a quorum it reaches only the guests on this
// host. It continues if the caller goes away.
func (m *Manager) ShutDown(ctx context.Context, q client.ShutdownRequest) ([]client.VMOutcome, error) {
	timeout, _, err := timeoutsOf(q)
	if err != nil {
		return nil, err
	}
	if m.records.Settings() == nil {
		_, err := m.records.Connected()
		return nil, err
	}
	ctx = context.WithoutCancel(ctx)
	vms, boots := m.runningVMs(ctx), map[string]string{m.records.Self(): m.local.HostBoot}
	for host, a := range m.records.Newest().Alive {
		boots[host] = a.HostBoot
	}
	if m.hasEtcd() {
		m.record(ctx, m.noteShutdown(vms, boots, m.local.Boot))
	}
	byOrder := map[int][]string{}
	for _, v := range vms {
		byOrder[v.Spec.StartOrder] = append(byOrder[v.Spec.StartOrder], v.Name)
		if c := m.records.Client(); m.hasEtcd() {
			m.records.RecordRequestFor(ctx, c, v.Name, client.Event{Cause: records.CauseClusterShutdown, Text: "shut down with the whole cluster, until the power is back"})
		}
	}
	outcomes := []client.VMOutcome{}
	task := tasks.Request{Kind: client.TaskClusterShutdown, Text: "shut down all guests"}
	_ = m.tasks.Attend(ctx, task, func(ctx context.Context, _ func(client.Progress)) error { // the outcomes tell the caller
		for _, order := range slices.Backward(slices.Sorted(maps.Keys(byOrder))) {
			outcomes = append(outcomes, m.shutDownAll(ctx, byOrder[order], timeout, m.isOff)...)
		}
		if at := slices.IndexFunc(outcomes, func(o client.VMOutcome) bool { return o.Outcome == client.StillRuns }); at >= 0 {
			return fmt.Errorf("%s still runs: %s", outcomes[at].VM, outcomes[at].Error)
		}
		return nil
	})
	m.record(ctx, m.noteShutdown(vms, boots, ""))
	return outcomes, nil
}

// isOff reports whether a VM has ended. Without etcd only this host's copy is known.
func (m *Manager) isOff(vm string) bool {
	if !m.hasEtcd() {
		return m.hasLeft(vm)
	}
	i, exists := m.health.VM(vm)
	return !exists || i.Off()
}

// runningVMs lists the VMs that have to be shut down.
func (m *Manager) runningVMs(ctx context.Context) (vms []registry.VM) {
	if _, s, err := m.records.Load(ctx); err == nil {
		for _, v := range s.VMs {
			if v.Power && slices.ContainsFunc(new(observe.InstanceOf(s, v)).Copies(), observe.IsThere) && observe.IsOn(s, v) {
				_ = m.records.DropPendingStart(ctx, v.Name) // at worst the guest boots again, and is reported as still running
				vms = append(vms, v)
			}
		}
		return vms
	}
	for _, p := range m.primariesHere() {
		v, _ := m.records.Newest().VM(p.VM)
		v.Name = p.VM
		vms = append(vms, v)
	}
	return vms
}

// noteShutdown returns a change that adds VMs to the record of the shutdown. It keeps the VMs that are already there, because
// both servers of one UPS may run the command.
func (m *Manager) noteShutdown(vms []registry.VM, boots map[string]string, by string) func(context.Context, *etcd.Client, *registry.Snapshot) error {
	return func(ctx context.Context, c *etcd.Client, s *registry.Snapshot) error {
		next := &registry.Shutdown{By: by, Boots: boots}
		if was := s.Shutdown; was != nil {
			next.VMs = waiting(s)
			if by == "" && was.By != m.local.Boot {
				next.By = was.By
			}
		}
		for _, old := range vms {
			v, exists := s.VM(old.Name)
			isListed := slices.ContainsFunc(next.VMs, func(e registry.ShutDownVM) bool { return e.Name == v.Name })
			if exists && !isListed {
				next.VMs = append(next.VMs, registry.ShutDownVM{Name: v.Name, Made: v.Made, Asked: v.Asked})
			}
		}
		return c.SaveShutdown(ctx, s, next)
	}
}
