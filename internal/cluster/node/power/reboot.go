// SPDX-License-Identifier: Apache-2.0

package power

import (
	"context"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// PrepareReboot empties this host as a forced evacuation does, and shuts down the guests that can't leave it.
// They start again as soon as some host can run them.
func (m *Manager) PrepareReboot(ctx context.Context, q client.ShutdownRequest) ([]client.VMOutcome, error) {
	timeout, moves, err := timeoutsOf(q)
	if err != nil {
		return nil, err
	}
	ctx, outcomes := context.WithoutCancel(ctx), []client.VMOutcome{}
	if m.records.Settings() == nil {
		return outcomes, nil
	}
	defer m.awaitLossOfVote()
	before := m.primariesHere()
	m.record(ctx, m.noteReboot)
	for end := time.Now().Add(moves); time.Now().Before(end) && m.canEmptyFurther(ctx); {
		time.Sleep(local.Tick)
	}
	m.awaitHandovers(ctx)
	for _, p := range before {
		if _, err := m.table.PrimaryHere(p.VM); err != nil {
			outcomes = append(outcomes, client.VMOutcome{VM: p.VM, Outcome: client.Moved})
		}
	}
	// Another host that reboots may be handing a VM over to this host, if it has read the records before this reboot was in them.
	handled := map[string]bool{}
	for end := time.Now().Add(timeout + powerOffTime); ; time.Sleep(local.Tick) {
		m.awaitHandovers(ctx)
		s := m.freshRecords(ctx)
		mayGetHandover := func(p processes.Replica) bool { return !handled[p.Token] && isLeaving(s, s.Claims[p.VM].Node) }
		expecting := m.hasEtcd() && slices.ContainsFunc(m.table.Replicas(), mayGetHandover)
		primaries := slices.DeleteFunc(m.primariesHere(), func(p processes.Replica) bool { return handled[p.Token] })
		for _, p := range primaries {
			handled[p.Token] = true
		}
		outcomes = append(outcomes, m.release(ctx, s, primaries, timeout)...)
		if !expecting || time.Now().After(end) {
			return append(outcomes, m.awaitAddresses(ctx, outcomes, moves)...), nil
		}
	}
}

// awaitHandovers waits until the primaries that have handed over have ended. They pass packets on for up to two seconds, and
// an order to shut such a VM down would reach its new primary.
func (m *Manager) awaitHandovers(ctx context.Context) {
	for end := time.Now().Add(powerOffTime); m.hasEtcd() && time.Now().Before(end); time.Sleep(local.Tick) {
		s := m.freshRecords(ctx)
		handedOver := func(p processes.Replica) bool {
			claim := s.Claims[p.VM]
			return claim.Owner != p.Token && uint64(claim.Epoch) > p.Status.Epoch
		}
		if !slices.ContainsFunc(m.primariesHere(), handedOver) {
			return
		}
	}
}

// awaitAddresses waits until no routed address arrives through this host, and returns those that still may. It leaves out
// the VMs that could not be handed over.
func (m *Manager) awaitAddresses(ctx context.Context, outcomes []client.VMOutcome, limit time.Duration) (stay []client.VMOutcome) {
	for end := time.Now().Add(limit); ; time.Sleep(local.Tick) {
		stay = nil
		for _, a := range judge.AddressesThrough(m.freshRecords(ctx), m.records.Self(), time.Now()) {
			if !slices.ContainsFunc(outcomes, func(o client.VMOutcome) bool { return o.VM == a.VM && o.Outcome != client.Moved }) {
				stay = append(stay, client.VMOutcome{VM: a.VM, Outcome: client.AddressStays, Error: a.Address.String() + " may still arrive through this host"})
			}
		}
		if len(stay) == 0 || time.Now().After(end) {
			return stay
		}
	}
}

// awaitLossOfVote waits until the other server of a cluster of two has a quorum by itself.
func (m *Manager) awaitLossOfVote() {
	const limit = 20 * time.Second
	for end := time.Now().Add(limit); time.Now().Before(end) && m.hasEtcd(); time.Sleep(local.Tick) {
		if s, self := m.records.Newest(), m.records.Self(); !s.IsPair() || !s.StandsAside(self) || !m.records.Votes().Up[self] {
			return
		}
	}
}

// release hands VMs to a backup whose host stays up, and shuts the others down.
func (m *Manager) release(ctx context.Context, s *registry.Snapshot, primaries []processes.Replica, timeout time.Duration) (outcomes []client.VMOutcome) {
	var stuck []string
	for _, p := range primaries {
		switch successor, has := successorOf(s, p.VM); {
		case p.Status.State != control.Protected || !has:
			stuck = append(stuck, p.VM)
			m.record(ctx, startAgain(p.VM)) // before the shutdown, so that it is recorded even if the host goes down early
		case m.hasEtcd() && m.ties.PrepareHandover(p.VM) == nil && p.Client.SwitchTo(successor.Token) == nil:
			outcomes = append(outcomes, client.VMOutcome{VM: p.VM, Outcome: client.Moved})
		default:
			outcomes = append(outcomes, client.VMOutcome{VM: p.VM, Outcome: client.FailsOver})
		}
	}
	return append(outcomes, m.shutDownAll(ctx, stuck, timeout, m.hasLeft)...)
}

// successorOf returns a backup of a VM whose host is not about to reboot.
func successorOf(s *registry.Snapshot, vm string) (registry.Backup, bool) {
	for _, b := range s.States[vm].Standing(s.Claims[vm]) {
		if !isLeaving(s, b.Host) {
			return b, true
		}
	}
	return registry.Backup{}, false
}

func isLeaving(s *registry.Snapshot, host string) bool {
	h, _ := s.Node(host)
	return h.Leaving()
}

// freshRecords reads the records, or returns the last ones while etcd does not answer.
func (m *Manager) freshRecords(ctx context.Context) *registry.Snapshot {
	if m.hasEtcd() {
		if _, s, err := m.records.Load(ctx); err == nil {
			return s
		}
	}
	return m.records.Newest()
}

func (m *Manager) noteReboot(ctx context.Context, c *etcd.Client, s *registry.Snapshot) error {
	me, known := s.Node(m.records.Self())
	if !known {
		return nil
	}
	me.Reboot = &client.Reboot{Since: time.Now().UTC(), Boot: m.local.Boot}
	return c.SaveNode(ctx, s, me)
}

// startAgain returns a change of the records that starts a running VM again once its guest has powered off.
func startAgain(vm string) func(context.Context, *etcd.Client, *registry.Snapshot) error {
	return func(ctx context.Context, c *etcd.Client, s *registry.Snapshot) error {
		v, exists := s.VM(vm)
		if !exists || !v.Power {
			return nil
		}
		v.Revision++
		v.Asked, v.AskedByCluster = v.Revision, v.Revision
		return c.SaveVM(ctx, s, v)
	}
}

// canEmptyFurther reports whether the planner is still taking some copy off this host.
func (m *Manager) canEmptyFurther(ctx context.Context) bool {
	if !m.hasEtcd() {
		return false
	}
	_, s, err := m.records.Load(ctx)
	if err != nil {
		return true // if the error lasts, hasEtcd soon becomes false
	}
	d, _, err := m.planner.Plan(s, time.Now(), nil)
	return err == nil && slices.ContainsFunc(d.VMs, func(st cluster.Status) bool {
		return m.table.HasReplica(st.VM) && slices.Contains([]cluster.Hold{cluster.InProgress, cluster.Deciding, cluster.NoSlot}, st.Hold)
	})
}

// EndReboot notes that this machine is back from a planned reboot, and forgets the reboot once it is over.
func (m *Manager) EndReboot(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) error {
	me, _ := s.Node(m.records.Self())
	switch {
	case me.Reboot == nil:
		return nil
	case !me.IsRebooting(now), !me.Leaving() && m.health.IsWhole():
		me.Reboot = nil
	case me.Leaving() && me.Reboot.Boot != m.local.Boot:
		me.Reboot = &client.Reboot{Since: me.Reboot.Since}
	default:
		return nil
	}
	return c.SaveNode(ctx, s, me)
}
