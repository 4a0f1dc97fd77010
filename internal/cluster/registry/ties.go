// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"slices"

	"tandem/client"
)

// BreaksTies reports whether primaries may reserve their next epoch (Claim.Reserved).
func (s *Snapshot) BreaksTies() bool {
	return s.Options.TieBreaker && s.Shape().Servers() == 2
}

// IsPair reports whether the cluster is two servers with a tie-breaker, and no witness.
func (s *Snapshot) IsPair() bool { return s.BreaksTies() && s.Shape() != Witnessed }

// Partner returns the other server, if the cluster has exactly two and host is one of them.
func (s *Snapshot) Partner(host string) (_ client.Node, exists bool) {
	others := slices.DeleteFunc(slices.Clone(s.Nodes), func(h client.Node) bool { return h.Witness || h.Name == host })
	if len(others) != 1 || len(s.Servers()) != 2 {
		return client.Node{}, false
	}
	return others[0], true
}

// ReservedBy lists the VMs that may continue alone on some hosts.
func (s *Snapshot) ReservedBy(hosts ...string) (vms []string) {
	for _, v := range s.VMs {
		if cl := s.Claims[v.Name]; cl.Reserved && slices.Contains(hosts, cl.Node) {
			vms = append(vms, v.Name)
		}
	}
	return vms
}

// HasCopies reports whether a copy of any VM is recorded as running on a host.
func (s *Snapshot) HasCopies(host string) bool {
	return slices.ContainsFunc(s.VMs, func(v VM) bool { return s.Copies[v.Name][host].Alive })
}

// Alone returns the claim with which the owner continues without its backup.
func (c Claim) Alone() Claim {
	next := Claim{Epoch: c.Epoch + 1, Owner: c.Owner, Node: c.Node}
	if c.Disk != 0 {
		next.Disk = next.Epoch
	}
	return next
}

// StandsAside reports whether one of two servers is about to be switched off, while the other stays.
func (s *Snapshot) StandsAside(host string) bool {
	goes := func(h client.Node) bool { return h.Evacuation != "" || h.Leaving() }
	h, _ := s.Node(host)
	partner, exists := s.Partner(host)
	partnerStays := exists && !goes(partner) && s.Shutdown == nil
	return goes(h) && partnerStays
}
