// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"slices"
	"time"

	"tandem/client"
)

// This file decides whether a host's copy of a VM's disks may be overwritten after a fork.
//
// The rule: a copy is overwritten or deleted only if the surviving data has all of its acknowledged writes. Otherwise it is set aside.
//
//  1. Each copy is marked with the claims under which it was last used, and a primary marks its copy with a new claim before it
//     acknowledges a write that another current copy lacks. So within one history, the surviving data has all acknowledged writes of a
//     copy with a lower epoch or the same claim (Includes).
//  2. Each fork records the claims of the surviving data. A host compares its copy with every fork that it has not checked
//     yet (UncheckedForks), and one fork that does not include the copy is enough to keep it.
//  3. Epochs of two histories can't be compared. So a copy that has taken part in a fork which the records lack (IsForeign) is included
//     only if the surviving data had that very claim (Names). And if the surviving data is foreign itself, a lower epoch proves nothing.
//
// This assumes that a mark is durable before the writes that depend on it, that a fork is stored before the VM continues, and that a
// host misses at most keptForks forks. A copy without claims is incomplete or was rolled back, and is never kept.

// Fork records that an operator let a VM continue from data that may not be its newest: from a stale copy, on the last
// server, or with an etcd that was rolled back. A host that was away may then hold writes which the VM no longer has.
type Fork struct {
	ID     string  `json:"id"`
	Epoch  uint64  `json:"epoch"`            // of the VM's claim at that time
	Claims []Claim `json:"claims,omitempty"` // that the surviving data was marked with, the newest first
	// Foreign says that the surviving data has taken part in a fork that the records lack. That fork may have left out
	// the writes of any earlier epoch.
	Foreign bool `json:"foreign,omitempty"`
	// Servers are the cluster's servers at the time of the fork, each with the time when it had joined. Release 0.8 did not note them.
	Servers map[string]time.Time `json:"servers,omitempty"`
}

// Includes reports whether the surviving data has every acknowledged write of a copy with some claims. A primary
// marks its copy with a new claim before it acknowledges a write that another current copy lacks.
func (f Fork) Includes(claims []Claim) bool {
	if len(claims) == 0 {
		return true // the copy is incomplete, or was rolled back
	}
	// A claim with a Node is the arbiter's record, so any other attempt at its epoch has lost.
	same := func(c Claim) bool { return c.Epoch == claims[0].Epoch && (c.Owner == claims[0].Owner || c.Node != "") }
	older := !f.Foreign && len(f.Claims) > 0 && claims[0].Epoch < f.Claims[0].Epoch
	return older || slices.ContainsFunc(f.Claims, same)
}

// Names reports whether the surviving data was itself marked with the newest of some claims.
func (f Fork) Names(claims []Claim) bool {
	return len(claims) == 0 || slices.ContainsFunc(f.Claims, func(c Claim) bool { return c.Epoch == claims[0].Epoch && c.Owner == claims[0].Owner })
}

// Forks lists a VM's forks.
type Forks struct {
	List []Fork `json:"list"` // the oldest first
}

// keptForks bounds Forks.List. A host that has missed more forks judges its copy by the remaining ones.
const keptForks = 16

// WithFork returns a VM's record with one more fork.
func (s *Snapshot) WithFork(v VM, f Fork) *Forks {
	list := s.Forks[v.Name].List
	return &Forks{append(slices.Clone(list[max(0, len(list)+1-keptForks):]), f)}
}

// UncheckedForks returns the forks of a VM with which a host has not compared its copy yet.
func (s *Snapshot) UncheckedForks(v VM, host string) []Fork {
	list := s.Forks[v.Name].List
	checked := slices.IndexFunc(list, func(f Fork) bool { return f.ID == s.Storage[host].Checked[v.Name] }) // -1 if the host has checked none of them
	return list[checked+1:]
}

// HasFork reports whether the records have a fork of a VM.
func (s *Snapshot) HasFork(v VM, id string) bool {
	return slices.ContainsFunc(s.Forks[v.Name].List, func(f Fork) bool { return f.ID == id })
}

// IsForeign reports whether a host's copy of a VM's disks has taken part in a fork that these records lack.
func (s *Snapshot) IsForeign(v VM, host string) bool {
	id := s.Storage[host].Checked[v.Name]
	return id != "" && !s.HasFork(v, id)
}

// MayBeNewer reports whether a host's copy of a VM's disks may hold acknowledged writes that a fork has left out.
// Nothing may overwrite or delete such a copy.
//
// A foreign copy comes from another history. Its epochs were counted there, so a lower epoch does not make it older.
func (s *Snapshot) MayBeNewer(v VM, host string) bool {
	claims, forks := s.Storage[host].VMs[v.Name].LastClaims(), s.UncheckedForks(v, host)
	if s.IsForeign(v, host) {
		if len(forks) == 0 {
			return !Fork{Claims: []Claim{s.Claims[v.Name]}}.Names(claims)
		}
		at := slices.IndexFunc(forks, func(f Fork) bool { return f.Names(claims) })
		if at < 0 {
			return true
		}
		forks = forks[at:]
	}
	return slices.ContainsFunc(forks, func(f Fork) bool { return !f.Includes(claims) })
}

// AllReturned reports whether every server that a VM's last fork has left behind is still a member, and passes a test.
// A server that was removed may have had the newest data.
func (s *Snapshot) AllReturned(v VM, passes func(host string) bool) bool {
	forks, servers := s.Forks[v.Name].List, s.Servers()
	if len(forks) == 0 || forks[len(forks)-1].Servers == nil && len(servers) < 2 {
		return false
	}
	for name, joined := range forks[len(forks)-1].Servers {
		if now, member := servers[name]; !member || !now.Equal(joined) {
			return false
		}
	}
	return !slices.ContainsFunc(s.Nodes, func(h client.Node) bool { return !h.Witness && !passes(h.Name) })
}

// Servers returns when each of the cluster's servers has joined.
func (s *Snapshot) Servers() map[string]time.Time {
	joined := map[string]time.Time{}
	for _, h := range s.Nodes {
		if !h.Witness {
			joined[h.Name] = h.Joined
		}
	}
	return joined
}

// IsProvenCurrent reports whether the copies with which a host has continued alone are current after all. They are if they have the
// VM's present claim, and every other server is back and has compared its own copy with the forks without finding it newer.
func (s *Snapshot) IsProvenCurrent(v VM, host string) bool {
	distrusted := DiskFiles{Claims: s.Storage[host].VMs[v.Name].Distrusted}
	return distrusted.Current(s.Claims[v.Name], nil) && s.AllReturned(v, func(other string) bool { return other == host || len(s.UncheckedForks(v, other)) == 0 })
}
