// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"sync"
	"time"

	"tandem/internal/base/certs"
	"tandem/internal/base/release"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/fork/splitbrain"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peerquery"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// # Why does a server without a vote continue from a dump of the records?
//
// etcd can make a voter its only member, but not a learner, and a server that is rejoining has no log at all for a
// moment. A dump covers both, and also lets the status name the VMs after a boot. A voter keeps its log, because that
// is quicker and keeps etcd's revisions.

// This file stores what a machine must know when etcd can't tell it: the keyring and, on a server, a dump of the records. The
// status lists the VMs from the dump, and a server that has no vote or no log continues alone from it.

const (
	dumpEvery   = time.Hour       // for the records that have no etcd.Edition, such as events
	minDumpGap  = 2 * time.Second // while the records change all the time
	dumpVersion = 1
)

// dumpFile is the content of local.DumpFile.
type dumpFile struct {
	Version int `json:"version"`
	etcd.Dump
}

// dumper remembers which dump the file has.
type dumper struct {
	mu      sync.Mutex // is held while the file is replaced
	edition etcd.Edition
	at      time.Time
}

func (mb *Member) path(name string) string { return filepath.Join(mb.local.State, name) }

// Load reads what the last daemon has left.
func (mb *Member) Load() error {
	if d := mb.Dump(); d != nil {
		s, _ := d.Snapshot() // a damaged record leaves none
		mb.records.Remember(s)
	}
	return mb.keyring.Load()
}

// Dump returns nil if there is no dump that can be used.
func (mb *Member) Dump() *etcd.Dump {
	var f dumpFile
	if local.LoadJSON(mb.path(local.DumpFile), &f) != nil || f.Version != dumpVersion {
		return nil
	}
	return &f.Dump
}

// saveDump replaces the dump with the records of this host's member, unless the member has stopped or its records are older than
// the dump.
func (mb *Member) saveDump() (saved *registry.Snapshot, err error) {
	mb.dumper.mu.Lock()
	defer mb.dumper.mu.Unlock()
	own := mb.own.running()
	if own == nil || mb.local.Witness {
		return nil, nil
	}
	d := etcd.DumpOf(own)
	if d == nil {
		return nil, nil
	}
	s, err := d.Snapshot()
	if err != nil || isOlderThanDump(s, mb.records.Remembered(), mb.History()) {
		return nil, err
	}
	text, _ := json.Marshal(dumpFile{dumpVersion, *d}) // it has nothing that could fail
	if err := etcd.WriteFile(mb.path(local.DumpFile), text, 0o600); err != nil {
		return nil, err
	}
	mb.records.Remember(s)
	return s, nil
}

// SaveDump saves the dump at once.
func (mb *Member) SaveDump() error {
	_, err := mb.saveDump()
	return err
}

// Publish makes this machine answer peer queries with the history of some records that it has just changed.
func (mb *Member) Publish(s *registry.Snapshot) error {
	mb.DumpNow()
	return mb.noteRecords(s)
}

// DumpNow saves the dump at once. It is called after a change that only this server has, and for which the other machines will
// discard their logs. SaveRecords would take some seconds to do so. It does repeat a dump that fails here.
func (mb *Member) DumpNow() {
	if _, err := mb.saveDump(); err != nil {
		mb.local.Log.Warn("could not save a copy of the cluster's records", "err", err)
	}
}

// isOlderThanDump reports whether a member's records are older than the dump, as they are while a new member catches up.
func isOlderThanDump(s, dump *registry.Snapshot, current splitbrain.History) bool {
	if dump == nil {
		return false
	}
	theirs, ours := keyring.HistoryOf(s), keyring.HistoryOf(dump)
	if theirs.Compare(ours) == 0 {
		return s.Revision < dump.Revision
	}
	return theirs.Compare(current) < 0
}

// SaveRecords brings the keyring and the dump up to date.
func (mb *Member) SaveRecords(ctx context.Context) error {
	if set := mb.records.Settings(); set == nil || !set.Embedded {
		return nil
	}
	err := mb.noteSeats()
	c := mb.Client()
	if c == nil || mb.records.Trouble() != nil {
		return err
	}
	s, unread := c.View(ctx)
	if unread != nil {
		return err // the controller of the view reports that
	}
	err = errors.Join(err, mb.noteRecords(s), mb.recordPendingEvent(ctx, c))
	d, edition := &mb.dumper, etcd.EditionOf(s)
	if age := time.Since(d.at); age < minDumpGap || edition == d.edition && age < dumpEvery {
		return err
	}
	saved, unsaved := mb.saveDump()
	if saved != nil && saved.Revision >= s.Revision {
		d.edition, d.at = edition, time.Now()
	}
	return errors.Join(err, unsaved)
}

// noteSeats stores the list of etcd's members, as this host's own member knows it.
func (mb *Member) noteSeats() error {
	own := mb.own.running()
	if own == nil {
		return nil
	}
	id, seats := own.ID(), peerquery.SeatsOf(own.Members())
	return mb.keyring.Change(func(s *keyring.State) {
		if mb.own.running() == own {
			s.Member, s.Seats = id, seats
		}
	})
}

// noteRecords stores in the keyring what the records say about the machines and the cluster's history.
func (mb *Member) noteRecords(s *registry.Snapshot) error {
	h, ca := keyring.HistoryOf(s), fingerprint(s.Trust.CA)
	return mb.keyring.Change(func(state *keyring.State) {
		if h.Cluster != mb.records.Settings().Cluster || h.Cluster == state.History.Cluster && h.Compare(state.History) < 0 {
			return // these records were read before this host joined a later history
		}
		state.History, state.Out = h, false
		state.Learn(s, mb.records.Self())
		if is, err := mb.peers.Identity(); err == nil && fingerprint(is.CA) == ca {
			state.CA, state.Round = ca, s.Trust.Round
		}
	})
}

// recordPendingEvent records the event that this host has stored in its keyring while it could not use etcd.
func (mb *Member) recordPendingEvent(ctx context.Context, c *etcd.Client) error {
	news := mb.keyring.State().News
	if news == "" {
		return nil
	}
	mb.records.Event(ctx, c, "", records.KindRejoined, 0, "%s", news)
	return mb.keyring.Change(func(s *keyring.State) { s.News = "" })
}

func fingerprint(ca []byte) string {
	f, _ := certs.Fingerprint(ca) // a damaged file has an empty fingerprint, which matches no CA
	return f
}

// History returns the history that this machine is in.
func (mb *Member) History() splitbrain.History {
	set := mb.records.Settings()
	if set == nil {
		return splitbrain.History{}
	}
	if h := mb.keyring.State().History; h.Cluster == set.Cluster {
		return h
	}
	return splitbrain.History{Cluster: set.Cluster}
}

// PeerState describes this machine for a peer query.
func (mb *Member) PeerState() splitbrain.PeerState {
	state, trouble := mb.keyring.State(), mb.records.Trouble()
	s := splitbrain.PeerState{Name: mb.records.Self(), Witness: mb.local.Witness, History: mb.History(), Seats: state.Seats, Round: state.Round,
		Release: release.Current, SuspectsRollback: errors.Is(trouble, etcd.ErrForgot)}
	if dump := mb.records.Remembered(); dump != nil && keyring.HistoryOf(dump).Compare(s.History) == 0 {
		s.Revision = dump.Revision
	}
	if own := mb.own.running(); own != nil {
		s.Member, s.Seats = own.ID(), peerquery.SeatsOf(own.Members())
		if revision := etcd.RevisionOf(own); revision > 0 {
			s.Revision, s.Running = revision, true
		}
		s.Quorum = mb.records.Client() != nil && trouble == nil && own.HasLeader()
	} else if etcd.Begun(mb.path(local.EtcdDir)) {
		s.Member = state.Member
	}
	if is, err := mb.peers.Identity(); err == nil {
		s.CA, s.Expiring = fingerprint(is.CA), !mb.keys.isCurrent(is, registry.Trust{CA: is.CA})
		if s.CA != state.CA {
			s.Round++ // a rotation has only just reached this machine
		}
	}
	if !s.Witness {
		s.VMs = peerquery.VMsOf(mb.records.Last(), func(vm string) bool {
			p, runs := mb.table.ReplicaOf(vm)
			return runs && p.Status.Role == observe.RolePrimary
		})
		for at, v := range s.VMs {
			s.VMs[at].Ahead = mb.storage.IsAhead(v.Name)
		}
	}
	return s
}
