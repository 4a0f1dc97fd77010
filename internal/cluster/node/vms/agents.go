// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/netip"
	"slices"

	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

// saveWithAgents stores a changed VM. If its routed addresses have changed, its address agents change in the same transaction.
func (ed *Editor) saveWithAgents(ctx context.Context, c *etcd.Client, s *registry.Snapshot, v registry.VM) error {
	stored, _ := s.VM(v.Name)
	now, _ := v.Spec.Route()
	was, _ := stored.Spec.Route()
	if slices.Equal(was.Public(), now.Public()) {
		return c.SaveVM(ctx, s, v)
	}
	agents, events := followAddresses(s.AgentsOf(v), was.Public(), now.Public())
	if err := c.SaveVMAndAgents(ctx, s, v, agents); err != nil {
		return err
	}
	for _, text := range events {
		ed.records.Event(ctx, c, v.Name, records.KindAddress, 0, "%s", text)
	}
	return nil
}

// followAddresses returns the agents for a VM's new addresses. The agent of an address that is gone takes over an address of
// the same family that the VM did not have before. Without one it is deleted.
func followAddresses(old []registry.AddressAgent, before, addresses []netip.Addr) (agents []registry.AddressAgent, events []string) {
	free := slices.DeleteFunc(slices.Clone(addresses), func(ip netip.Addr) bool {
		return slices.Contains(before, ip) || slices.ContainsFunc(old, func(a registry.AddressAgent) bool { return a.Public.Address == ip })
	})
	for _, a := range slices.Backward(old) { // The newest wins over one that release 0.10 has left behind.
		was := a.Public.Address
		switch at := slices.IndexFunc(free, func(ip netip.Addr) bool { return ip.Is4() == was.Is4() }); {
		case slices.Contains(addresses, was):
		case at < 0:
			events = append(events, fmt.Sprintf("the agent %s is deleted, because the VM no longer has the address %v", a.Public.Agent, was))
			continue
		default:
			a.ID, a.Public.Address = rand.Text(), free[at]
			free = slices.Delete(free, at, at+1)
			events = append(events, fmt.Sprintf("the agent %s moves %v from now on, instead of %v", a.Public.Agent, a.Public.Address, was))
		}
		agents = slices.Insert(agents, 0, a)
	}
	return agents, events
}
