// SPDX-License-Identifier: Apache-2.0

package fork

import (
	"slices"
	"time"

	"tandem/internal/cluster"
	"tandem/internal/cluster/fork/splitbrain"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// Sight is what a host sees at one moment.
type Sight struct {
	Now     time.Time
	Self    splitbrain.PeerState
	Removed bool      // it has heard that it was removed
	Since   time.Time // when its member was started; zero while that is stopped
	Seated  bool      // the voters list that member

	Quorum  bool               // Records are current, or the host has no member of its own
	Records *registry.Snapshot // the last that it knows
	WasUp   bool               // this daemon has read them from etcd

	Copies []Copy
	Peers  []Peer // only Watch and a Confirmation need them
}

// Copy is a replica on this host.
type Copy struct {
	VM, Token   string
	Role, State string // as in control.Status
	LeftBehind  bool   // the tie-breaker will end it
	Outdated    bool   // a shared disk has been opened in a later epoch
}

// Serves reports whether it is a primary whose outputs are released.
func (c Copy) Serves() bool { return c.Role == observe.RolePrimary && c.State != control.Claiming }

// HearsPrimary reports whether it is a backup that still hears its primary.
func (c Copy) HearsPrimary() bool { return c.State == control.Replaying }

func (c Copy) isWaitingBackup() bool {
	return c.Role == observe.RoleBackup && c.State == control.Claiming
}

// Peer has all signs of life of another machine.
type Peer struct {
	Name    string
	Listens bool               // it accepts connections to its member of etcd
	Report  *splitbrain.Report // its answer to a peer query, or nil
	Pulses  bool               // it is heard on the clients' network
	OnLAN   bool               // that, or a guest answers that it may be running
}

// Copy returns this host's copy of a VM.
func (s Sight) Copy(vm string) (_ Copy, here bool) {
	at := slices.IndexFunc(s.Copies, func(c Copy) bool { return c.VM == vm })
	if at < 0 {
		return Copy{}, false
	}
	return s.Copies[at], true
}

func (s Sight) peer(name string) Peer {
	at := slices.IndexFunc(s.Peers, func(p Peer) bool { return p.Name == name })
	if at < 0 {
		return Peer{}
	}
	return s.Peers[at]
}

func (s Sight) hasSeat(name string) bool {
	return slices.ContainsFunc(s.Self.Seats, func(at splitbrain.Seat) bool { return at.Name == name })
}

// members describes the members of etcd, given the machines that are confirmed to be off. It includes the servers that have no
// known member, because they may have been given one since.
func (s Sight) members(off []string) (list []cluster.Member) {
	seats := slices.DeleteFunc(slices.Clone(s.Self.Seats), func(at splitbrain.Seat) bool { return at.Name == "" })
	for _, h := range s.Records.Nodes {
		if !h.Witness && h.Dead == "" && !s.hasSeat(h.Name) {
			seats = append(seats, splitbrain.Seat{Name: h.Name})
		}
	}
	for _, at := range seats {
		p := s.peer(at.Name)
		m := cluster.Member{Name: at.Name, Votes: at.Votes, Answers: p.Listens, Confirmed: slices.Contains(off, at.Name), Excluded: at.Name == s.Self.Name && at.ID != s.Self.Member}
		if r := p.Report; r != nil && r.Relation != splitbrain.Stranger {
			m.Excluded = r.Relation != splitbrain.Known || s.Self.Excludes(r.PeerState)
			m.Answers = !m.Excluded || !r.Witness // a witness runs no VMs, so it does no harm to name one that is up
		}
		list = append(list, m)
	}
	return list
}
