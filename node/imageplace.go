// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"slices"

	"tandem/cluster"
	"tandem/registry"
)

// A copy starts only on a host that has the VM's boot files and its bridge. A host that is still
// fetching the files makes the start wait. A host that failed to get them says so in Alive.Lacks,
// and placement passes it over.

// waitsForBootFiles reports whether an action must wait until this host has the VM's boot files.
// The loop is woken when the fetch ends.
func (n *Node) waitsForBootFiles(ctx context.Context, s *registry.Snapshot, a cluster.Action) bool {
	v, ok := s.VM(a.VM)
	return ok && (a.Kind == cluster.StartPrimary || a.Kind == cluster.ColdRestart) && !n.needBootFiles(ctx, s, v.Spec).ready
}

// avoidLackingHosts keeps new copies away from hosts that can't run them, by a label that only the
// other hosts have.
func avoidLackingHosts(s *registry.Snapshot, vms []cluster.VM, hosts []cluster.Host) {
	for i, vm := range vms {
		if !slices.ContainsFunc(hosts, func(h cluster.Host) bool { return s.Alive[h.Name].Lacks[vm.Name] != "" }) {
			continue
		}
		label := "can run " + vm.Name
		vms[i].Labels = append(slices.Clone(vm.Labels), label)
		for j, h := range hosts {
			if s.Alive[h.Name].Lacks[vm.Name] == "" {
				hosts[j].Labels = append(slices.Clone(h.Labels), label)
			}
		}
	}
}

// lackingHosts says which hosts can't run a VM and why, or returns "".
func lackingHosts(s *registry.Snapshot, vm string) (text string) {
	for _, h := range s.Nodes {
		if why := s.Alive[h.Name].Lacks[vm]; why != "" {
			text = joined(text, h.Name+" can't run it: "+why)
		}
	}
	return text
}
