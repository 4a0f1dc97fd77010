// SPDX-License-Identifier: Apache-2.0

// Package registry defines the records of a cluster: its members, what operators want, and what the daemons have done and
// observed. Package etcd stores each record as JSON. Daemons of two releases read each other's records, so a new field must be
// optional, and no field may change its name or its meaning.
//
//	Identity              which cluster this is
//	Alive, Trust          a host's report of itself, and the cluster's CAs (node.go)
//	Report, Evidence      the results of a host's checks and tests (health.go, evidence.go)
//	Claim, State, Copy    which copy owns a VM, what was done for it, and the state of its processes (vm.go)
//	Backup                an order to run a backup, and how long it stands (vm.go, backups.go)
//	VM, SideRecords       what is wanted of a VM, and its further records (definition.go, sides.go)
//	Storage, Discard      which replicated disks a host has, and which are to be deleted (storage.go)
//	Fork                  when a VM has continued from data that may be out of date (fork.go)
//	Task                  long work and its progress (task.go)
package registry

import (
	"fmt"
	"maps"
	"slices"
	"sort"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/notify"
)

// Identity says which cluster an etcd holds. Generation counts the times that an
// operator confirmed an etcd that had been wiped or restored.
type Identity struct {
	ID         string    `json:"id"`
	Generation uint64    `json:"generation"`
	Made       time.Time `json:"made"`
	Confirmed  time.Time `json:"confirmed,omitzero"` // when an operator or a fence last began a generation; release 0.8 did not note that
	By         string    `json:"by,omitempty"`       // the host that began this generation
}

// Snapshot has all records of a cluster at one revision. Its lists are sorted by name.
type Snapshot struct {
	Revision int64
	Dumped   bool // it was read from this host's drive, so it may be old, and no host is up in it
	Identity Identity
	Nodes    []client.Node
	Alive    map[string]Alive // by node
	VMs      []VM
	Claims   map[string]Claim
	States   map[string]State
	Copies   map[string]map[string]Copy // by VM and node
	Tokens   map[string]client.APIToken
	Trust    Trust
	Options  client.ClusterOptions
	SideRecords
	Storage      map[string]Storage        // by node
	Discards     map[string]Discard        // by the address of a disk
	Archives     map[string]Archive        // by name
	FenceDevices map[string]FenceDevice    // by server
	Origins      []client.Origin           // the clusters that this one was recovered from
	Tasks        []Task                    // that have not ended
	Shutdown     *Shutdown                 // of all guests, for a power cut
	Noted        condition.Memory          // since when conditions last, and which are muted
	Failing      map[string]notify.Failure // by name: the targets of notifications that take no messages
	Mods         map[string]int64          // by key: the revision in which each record was written, for compare-and-swap
	Stored       map[string][]byte         // by key: each record's JSON, which may have fields of a later release
}

// Clone returns a Snapshot in which records can be replaced, added and removed. What is inside a record stays shared.
// So does the list of VMs, which is by far the largest part: clone it before you change one of its elements.
func (s *Snapshot) Clone() *Snapshot {
	c := *s
	c.Nodes, c.VMs, c.Tasks = slices.Clone(s.Nodes), slices.Clip(s.VMs), slices.Clone(s.Tasks)
	c.Alive, c.Claims, c.States, c.Copies, c.Tokens = maps.Clone(s.Alive), maps.Clone(s.Claims), maps.Clone(s.States), maps.Clone(s.Copies), maps.Clone(s.Tokens)
	c.Storage, c.Discards, c.Archives, c.Mods, c.Stored = maps.Clone(s.Storage), maps.Clone(s.Discards), maps.Clone(s.Archives), maps.Clone(s.Mods), maps.Clone(s.Stored)
	c.SideRecords = SideRecords{maps.Clone(s.Provisionings), maps.Clone(s.Schedules), maps.Clone(s.Templates), maps.Clone(s.Verifications),
		maps.Clone(s.Forks), maps.Clone(s.ArchiveChecks), maps.Clone(s.Proofs), maps.Clone(s.CheckSecrets), maps.Clone(s.AddressAgents)}
	c.FenceDevices = maps.Clone(s.FenceDevices)
	for vm, copies := range s.Copies {
		c.Copies[vm] = maps.Clone(copies)
	}
	return &c
}

// Node returns a member by name.
func (s *Snapshot) Node(name string) (client.Node, bool) {
	for _, n := range s.Nodes {
		if n.Name == name {
			return n, true
		}
	}
	return client.Node{}, false
}

// ServerNames lists the members that are not witnesses.
func (s *Snapshot) ServerNames() (names []string) {
	for _, h := range s.Nodes {
		if !h.Witness {
			names = append(names, h.Name)
		}
	}
	return names
}

// VM returns a VM by name.
func (s *Snapshot) VM(name string) (VM, bool) {
	at := sort.Search(len(s.VMs), func(i int) bool { return s.VMs[i].Name >= name })
	if at < len(s.VMs) && s.VMs[at].Name == name {
		return s.VMs[at], true
	}
	for at := range s.VMs { // a trial adds its VM at the end
		if s.VMs[at].Name == name {
			return s.VMs[at], true
		}
	}
	return VM{}, false
}

// Free returns an error if a VM already has a name.
func (s *Snapshot) Free(name string) error {
	switch v, exists := s.VM(name); {
	case v.Deleted:
		return fmt.Errorf("there is a VM %s already, which is being deleted: try again when tandem list no longer shows it", name)
	case exists:
		return fmt.Errorf("there is a VM %s already: choose another name, or tandem delete %s", name, name)
	}
	return nil
}

// OldestRelease returns the oldest release among the cluster's machines, and the machines that run it.
func (s *Snapshot) OldestRelease() (oldest client.Release, machines []string) {
	for at, h := range s.Nodes {
		if at == 0 || h.Release < oldest {
			oldest, machines = h.Release, nil
		}
		if h.Release == oldest {
			machines = append(machines, h.Name)
		}
	}
	return oldest, machines
}

// MeteredPeers lists the machines that one machine reaches over the metered link of a witness.
func (s *Snapshot) MeteredPeers(machine string) (names []string) {
	self, _ := s.Node(machine)
	for _, h := range s.Nodes {
		witnessLink := h.Name != machine && (h.Witness || self.Witness)
		if s.Options.MeteredWitness && witnessLink {
			names = append(names, h.Name)
		}
	}
	return names
}
