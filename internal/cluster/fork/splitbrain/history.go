// SPDX-License-Identifier: Apache-2.0

package splitbrain

import (
	"cmp"
	"slices"
	"time"

	"tandem/internal/base/release"
)

// History identifies one line of development of a cluster's records. Each fork begins a new history.
type History struct {
	Cluster    string    `json:"cluster"`
	Origins    []string  `json:"origins,omitempty"` // the clusters that it was recovered from
	Decided    time.Time `json:"decided,omitzero"`  // when an operator or a fence last caused a fork
	Generation uint64    `json:"generation"`
	By         string    `json:"by,omitempty"` // the host that began this generation
}

// Compare orders histories, so that the history which wins sorts last. A fork always sorts after the history that it has left,
// because neither Decided nor Generation ever decreases. The clocks matter only between forks that don't know of each other.
func (h History) Compare(o History) int {
	return cmp.Or(h.Decided.Compare(o.Decided), cmp.Compare(h.Generation, o.Generation), cmp.Compare(h.By, o.By), cmp.Compare(h.Cluster, o.Cluster))
}

// IsValid reports whether a later history can still follow this one.
func (h History) IsValid() bool {
	const lastYear, lastGeneration = 9000, 1 << 62
	return h.Decided.Year() < lastYear && h.Generation < lastGeneration
}

// Covers reports whether this is a history of a cluster, or of one that was recovered from it.
func (h History) Covers(cluster string) bool {
	return h.Cluster == cluster || slices.Contains(h.Origins, cluster)
}

// Related reports whether two histories may have the same VMs.
func (h History) Related(o History) bool {
	return h.Covers(o.Cluster) || o.Covers(h.Cluster) || slices.ContainsFunc(o.Origins, h.Covers)
}

// PeerState is what a machine says about itself in a peer query. The machine needs no quorum for that.
type PeerState struct {
	Name    string  `json:"name"`
	Witness bool    `json:"witness,omitempty"`
	History History `json:"history"`

	Release release.Number `json:"release,omitempty"` // of its daemon

	Revision         int64  `json:"revision"`          // of its records, within that history
	Member           uint64 `json:"member,omitempty"`  // the ID of its member of etcd; 0 if it has no log
	Running          bool   `json:"running,omitempty"` // that member runs, and Revision is the member's own
	Quorum           bool   `json:"quorum,omitempty"`
	SuspectsRollback bool   `json:"-"`               // it rejects the records that it reads, because they seem to have been rolled back
	Seats            []Seat `json:"seats,omitempty"` // the members of etcd, as it last knew them

	CA       string `json:"ca"`                 // the fingerprint of the CA that has issued its certificate
	Round    int    `json:"round"`              // the number of that CA
	Expiring bool   `json:"expiring,omitempty"` // its certificate is overdue for renewal

	VMs []VM `json:"vms,omitempty"` // every VM that its records have ever had, including deleted ones
}

// Seat is a member of etcd.
type Seat struct {
	ID    uint64 `json:"id"`
	Name  string `json:"name"`
	URL   string `json:"url"` // for clients
	Votes bool   `json:"votes,omitempty"`
}

// VM is a VM in one machine's records.
type VM struct {
	Name   string `json:"name"`
	Owner  string `json:"owner,omitempty"`  // of its claim
	Wanted bool   `json:"wanted,omitempty"` // it should run
	Runs   bool   `json:"runs,omitempty"`   // a primary runs on this machine
	Ahead  bool   `json:"ahead,omitempty"`  // its disks on this machine are newer than the records

	Made time.Time `json:"made,omitzero"` // unknown once it is deleted
}

// VM returns a VM by its name.
func (s PeerState) VM(name string) (_ VM, known bool) {
	at := slices.IndexFunc(s.VMs, func(v VM) bool { return v.Name == name })
	if at < 0 {
		return VM{}, false
	}
	return s.VMs[at], true
}

// Has reports whether a machine's records have had this VM, and not only another VM of the same name.
func (s PeerState) Has(v VM) bool {
	own, known := s.VM(v.Name)
	return known && (own.Made.IsZero() || v.Made.IsZero() || own.Made.Equal(v.Made))
}

// Voters returns the seats that have a vote.
func (s PeerState) Voters() []Seat {
	return slices.DeleteFunc(slices.Clone(s.Seats), func(at Seat) bool { return !at.Votes })
}

// IsOnlyVoter reports whether a machine has a quorum by itself.
func (s PeerState) IsOnlyVoter() bool { return s.Member != 0 && s.hasOnlyVoter(s.Member) }

func (s PeerState) listsMember(id uint64) bool {
	return slices.ContainsFunc(s.Seats, func(at Seat) bool { return at.ID == id })
}

func (s PeerState) hasOnlyVoter(id uint64) bool {
	voters := s.Voters()
	return len(voters) == 1 && voters[0].ID == id
}

// compareRecords orders machines by their records, the newest last.
func (s PeerState) compareRecords(o PeerState) int {
	return cmp.Or(s.History.Compare(o.History), cmp.Compare(s.Revision, o.Revision))
}

// compare is compareRecords, made total: a machine with a log wins, and then the one whose name sorts first.
func (s PeerState) compare(o PeerState) int {
	return cmp.Or(s.compareRecords(o), cmp.Compare(min(s.Member, 1), min(o.Member, 1)), cmp.Compare(o.Name, s.Name))
}

// Relation says how far two machines trust each other.
type Relation uint8

// The relations.
const (
	Known     Relation = iota // each has the other's key from a time when both were in one cluster
	Stranger                  // only a cluster backup connects them
	Expelled                  // the other machine says that this machine was removed
	Estranged                 // one has removed the other, which has nevertheless continued alone
)

// Report is the answer of another machine. It has only a Name unless its Relation is Known or Stranger.
type Report struct {
	PeerState
	Relation Relation
}

// Excludes reports whether another machine can't form a quorum with this one, although it is up.
func (s PeerState) Excludes(o PeerState) bool {
	hasNewerCA := o.CA != s.CA && o.Round > s.Round
	return !s.listsMember(o.Member) || o.Witness && hasNewerCA // a witness can't issue certificates of its CA
}
