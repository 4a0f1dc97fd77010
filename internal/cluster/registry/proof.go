// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"tandem/client"
)

// Proof is what the cluster has learned about a VM by testing it. It outlives moves, boots and daemons, so that a
// guest which has answered once counts as down when it stops answering.
type Proof struct {
	Networks []string `json:"networks,omitempty"` // the settings under which it was learned
	Append   string   `json:"append,omitempty"`
	Port     uint16   `json:"port,omitempty"`

	Boot     uint64        `json:"boot"`               // State.Epoch of the guest's last start
	Booted   time.Time     `json:"booted,omitzero"`    // when that start was first seen; zero once the guest has answered
	Starting bool          `json:"starting,omitempty"` // it has not answered since, and still has time
	BootTime time.Duration `json:"boot_ns,omitempty"`  // from the last start to the first answer
	Unwell   bool          `json:"unwell,omitempty"`   // the last definite result of the guest's tests was bad

	Addresses  []GuestAddress `json:"addresses,omitempty"` // at which the guest has answered
	Neighbours []Neighbour    `json:"neighbours,omitempty"`
	Passed     []HostTest     `json:"passed,omitempty"` // the tests that have passed at some time

	Server   string               `json:"server,omitempty"`   // the host on which the guest was last reached
	Serving  bool                 `json:"serving,omitempty"`  // the guest is still reached there
	Served   map[string]time.Time `json:"served,omitempty"`   // by host: when the guest was last reached there
	Suspects []string             `json:"suspects,omitempty"` // hosts whose last definite result on the guest's LAN was bad
	Barred   map[string]Bar       `json:"barred,omitempty"`   // by host

	Checks   []string `json:"checks,omitempty"` // the digests of the checks that have passed at some time
	Restarts Restarts `json:"restarts,omitzero"`
	Grace    Grace    `json:"grace,omitzero"`

	Secrets map[string]CheckSecret `json:"-"` // from their own record; a secret's ID is appended to its check's digest

	// Accepted is how release 0.6 stored tandem ft accept. It mutes these doubts until they end, and nothing adds to it.
	Accepted []client.Doubt `json:"accepted,omitempty"`
}

// Restarts counts how often the cluster has recently rebooted or started a guest by itself.
type Restarts struct {
	Count int       `json:"count"`
	Last  time.Time `json:"last"`
}

// Grace is the time that a guest's services get to start or to recover, in which the guest is not reset.
type Grace struct {
	Owner    string    `json:"owner"` // the primary, and its count of resets: together they identify a boot
	PowerOns uint64    `json:"power_ons,omitempty"`
	Hindered bool      `json:"hindered,omitempty"` // something outside the guest hinders it, so the time has not begun yet
	Since    time.Time `json:"since,omitzero"`     // by the clock of the primary's host; zero once the checks have passed
}

// Neighbour is a third party that has answered in one of a guest's segments.
type Neighbour struct {
	Segment
	Station
}

// HostTest is a test as one host makes it.
type HostTest struct {
	Host string      `json:"host"`
	Test client.Test `json:"test"`
	Segment
}

// Bar says that a guest was cut off on a host whose rehearsals had passed. So only running there again can prove that host.
type Bar struct {
	HostTest           // the test that has shown it
	Since    time.Time `json:"since"`
}

// Proof returns what is known of a VM as it is set up and started now. Its lists and maps must not be modified.
func (s *Snapshot) Proof(v VM) Proof {
	p, exists := s.Proofs[v.Name]
	restarted := p.Boot != s.States[v.Name].Epoch
	if networks := v.Spec.Networks(); !exists || !slices.Equal(p.Networks, networks) {
		p, restarted = Proof{Networks: networks}, true
	}
	if restarted && p.Append != v.Spec.Append { // it may give the guest another address
		p.Append, p.Addresses = v.Spec.Append, nil
	}
	if p.Port != v.Spec.Service {
		p.Port, restarted = v.Spec.Service, true
		p.Passed = slices.DeleteFunc(slices.Clone(p.Passed), func(t HostTest) bool { return t.Test == client.TestPort })
	}
	if restarted {
		p.Boot, p.Booted, p.Starting, p.Serving = s.States[v.Name].Epoch, time.Time{}, true, false
	}
	p.Secrets = s.SecretsOf(v)
	return p
}

// Without returns the proof without what it says about a host.
func (p Proof) Without(host string) Proof {
	p.Passed = slices.DeleteFunc(slices.Clone(p.Passed), func(t HostTest) bool { return t.Host == host })
	p.Suspects = slices.DeleteFunc(slices.Clone(p.Suspects), func(h string) bool { return h == host })
	p.Served, p.Barred = maps.Clone(p.Served), maps.Clone(p.Barred)
	delete(p.Served, host)
	delete(p.Barred, host)
	if p.Server == host {
		p.Server, p.Serving = "", false
	}
	return p
}

// AddressesIn lists the addresses at which the guest has answered in a segment.
func (p Proof) AddressesIn(in Segment) (list []netip.Addr) {
	for _, a := range p.Addresses {
		if a.Segment() == in {
			list = append(list, a.IP)
		}
	}
	return list
}

// Equal reports whether two proofs would be stored alike.
func (p Proof) Equal(q Proof) bool {
	return slices.Equal(p.Networks, q.Networks) && p.Append == q.Append && p.Port == q.Port &&
		p.Boot == q.Boot && p.Booted.Equal(q.Booted) && p.Starting == q.Starting && p.BootTime == q.BootTime && p.Unwell == q.Unwell &&
		slices.Equal(p.Addresses, q.Addresses) && slices.Equal(p.Neighbours, q.Neighbours) && slices.Equal(p.Passed, q.Passed) &&
		p.Server == q.Server && p.Serving == q.Serving && maps.Equal(p.Served, q.Served) && slices.Equal(p.Suspects, q.Suspects) &&
		maps.Equal(p.Barred, q.Barred) && slices.Equal(p.Accepted, q.Accepted) && slices.Equal(p.Checks, q.Checks) && p.Restarts == q.Restarts && p.Grace == q.Grace
}
