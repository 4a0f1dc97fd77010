// SPDX-License-Identifier: Apache-2.0

// Package unique says what only one record of a cluster may have. Package etcd applies these rules in the transaction that stores
// a record, so they hold on every path and for simultaneous requests. A request may also apply them first, to fail before it has
// done any work.
//
// A rule looks only at what a record gains. Earlier releases may have stored duplicates, and such records must stay changeable.
package unique

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/stores"
	"tandem/internal/cluster/ocf"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/host/nic"
	"tandem/internal/host/volume"
)

// Rules implements etcd.Rules.
type Rules struct{}

// VM checks a VM's new cards and disks.
func (Rules) VM(ctx context.Context, s *registry.Snapshot, v registry.VM) (takes bool, err error) {
	was, _ := s.VM(v.Name)
	cards := gained(v.Cards(), was.Cards(), func(c nic.Card) string { return fmt.Sprint(c.Network().String(), c.VLAN, c.MAC) })
	if len(cards) > 0 {
		err = specs.CheckCards(s, v)
	}
	disks := slices.DeleteFunc(gained(v.AllDisks(), was.AllDisks(), volume.Disk.Address), volume.Disk.IsEmpty)
	err = cmp.Or(err, stores.CheckUnused(ctx, s, v.Name, disks...))
	if scope := api.Who(ctx).Scope; scope.Limited() && errors.As(err, new(client.Failure)) { // The error may name a VM that the token can't see.
		err = scope.Refuse("use a MAC address, a tap device or a disk that is taken: choose another")
	}
	return len(cards)+len(disks) > 0, err
}

// gained returns the elements of now whose keys are not those of any in before.
func gained[T any](now, before []T, key func(T) string) []T {
	return slices.DeleteFunc(slices.Clone(now), func(e T) bool {
		return slices.ContainsFunc(before, func(old T) bool { return key(old) == key(e) })
	})
}

// Node checks the address of a new machine. Machines may share an address if they use different ports.
func (Rules) Node(s *registry.Snapshot, n client.Node) (takes bool, _ error) {
	if _, isMember := s.Node(n.Name); isMember {
		return false, nil
	}
	for _, h := range s.Nodes {
		if n.Join != "" && h.Join == n.Join && h.Dead == "" {
			return true, api.Failf(http.StatusConflict, "%s is the address of node %s: give this host's own address, or run tandem cluster remove %[2]s first if this host replaces that node", n.Join, h.Name)
		}
	}
	address, _ := netip.ParseAddr(n.Address) // no card has the zero value
	for _, v := range s.VMs {
		if card, _ := v.Spec.Route(); card.Owns(address.Unmap()) {
			return true, api.Failf(http.StatusConflict, "%v is a routed address of the VM %s: give this host an address of its own", address, v.Name)
		}
	}
	return true, nil
}

// Agents checks the agents that a VM gets: each needs its address and its servers, and must not undo the work of another VM's agent.
func (Rules) Agents(s *registry.Snapshot, vm string, r registry.AddressAgents) (takes bool, _ error) {
	v, _ := s.VM(vm)
	card, _ := v.Spec.Route()
	added := gained(r.Agents, s.AddressAgents[vm].Agents, func(a registry.AddressAgent) string { return a.ID })
	for _, a := range added {
		forNone := a.Servers == nil && a.Dropped != nil // it comes from a lost cluster, and is not called yet
		if v.Deleted || !slices.Contains(card.Public(), a.Public.Address) || !forNone && !slices.Equal(a.Servers, s.ServerNames()) {
			return true, etcd.ErrChanged
		}
		for _, other := range s.VMs {
			for _, theirs := range s.AgentsOf(other) {
				if parameter := ocf.Clash(a.Public, theirs.Public, a.Servers...); parameter != "" && other.Name != vm {
					return true, api.Failf(http.StatusConflict, "the agent of the VM %s has the same %s, so each would take it from the other: choose another", other.Name, parameter)
				}
			}
		}
	}
	return len(added) > 0, nil
}
