// SPDX-License-Identifier: Apache-2.0

package tiebreak

import (
	"cmp"
	"maps"
	"slices"

	"tandem/internal/cluster/registry"
)

const (
	// awayTime is how long the witness must be away before a reservation is made. It is longer than cluster.DoubtAfter.
	awayTime = 5 * Second
	// handoverTime is how long a primary that was told to hand over makes no new reservation.
	handoverTime = 15 * Second
	// rebootTime is how soon a server that has failed may answer on the LAN again.
	rebootTime = 16 * Second
)

// reservations is the part of a Server that makes, uses and ends reservations.
//
// It reads the records only while none of its writes is under way, and writes only what it has decided on the last reading.
// So no decision rests on records that lack one of its own writes.
type reservations struct {
	holds     map[string]*hold          // by VM
	used      map[string]registry.Claim // by VM: what the drive has, or is about to have
	handovers map[string]Time           // by the primary's token: when one was prepared
	waits     map[string]Time           // by the backup's token: since when it waits for a primary that is free to continue
	exposed   Time                      // since when the quorum has depended on the other server
	inEtcd    int                       // actions that are under way there
	reserving []string                  // the VMs for which one of those is Reserve
}

// Hold is the right to use a reservation. It exists only while etcd has that reservation, and no release is on its way there.
type Hold struct {
	Claim    registry.Claim `json:"claim"`
	Promised bool           `json:"promised"`
}

type hold struct {
	Hold
	promisedAt, bound Time // the beginning of the last promise, and the end of all
	ending            bool // it is about to be used or released, so it is not promised again
	nextWaiver        Time // when one may be asked for again
	nextGive          Time
}

func (s *Server) read() {
	if s.inEtcd == 0 {
		s.write(Read, "", registry.Claim{})
	}
}

func (s *Server) write(kind Kind, vm string, cl registry.Claim) {
	s.inEtcd++
	s.do(Action{Kind: kind, VM: vm, Claim: cl})
}

// agree brings the reservations in etcd up to date.
func (s *Server) agree(now Time, o Outcome) {
	if s.inEtcd--; o.Failed {
		return
	}
	s.records, s.reserving = o.Records, nil
	s.forgetEnded(now)
	if s.exposed = cmp.Or(s.exposed, now); s.records.Witness == Present {
		s.exposed = 0
	}
	begin := s.records.Witness == None || s.records.Witness == Away && now-s.exposed >= awayTime
	for _, v := range s.records.VMs {
		switch {
		case v.Claim.Node == s.name:
			s.agreeOn(now, v, begin || v.Claim.Reserved && s.records.Witness != Present)
		case v.Claim.Reserved && v.HolderOff:
			s.overrule(v)
		}
	}
}

// forgetEnded drops the holds whose reservations are gone, and the notes of deleted VMs.
func (s *Server) forgetEnded(now Time) {
	maps.DeleteFunc(s.handovers, func(_ string, at Time) bool { return now-at > handoverTime })
	maps.DeleteFunc(s.holds, func(vm string, h *hold) bool { v := s.records.vm(vm); return v == nil || v.Claim != h.Claim })
	for _, vm := range sorted(s.used) {
		if v := s.records.vm(vm); v == nil || s.used[vm].Epoch == 0 && !v.Claim.Reserved {
			delete(s.used, vm)
			s.do(Action{Kind: Forget, VM: vm})
		}
	}
}

// agreeOn looks after a VM whose claim is this server's.
func (s *Server) agreeOn(now Time, v VM, due bool) {
	cl, h, state := v.Claim, s.holds[v.Name], s.sight.stateOf(v.Name, v.Claim)
	_, handing := s.handovers[cl.Owner]
	wanted := due && state == Leading && v.Reservable && !handing && (h == nil || !h.ending)
	switch {
	case s.isUsed(v.Name, cl):
		s.write(Record, v.Name, cl.Alone())
	case state == Unseen, h != nil && (wanted || state == Waiting):
	case wanted: // even if etcd has the reservation, because this makes any release fail that is still on its way
		cl.Reserved, s.reserving = true, append(s.reserving, v.Name)
		s.write(Reserve, v.Name, cl)
	case cl.Reserved && s.order == 0 && (h == nil || s.endPromise(now, v.Name)):
		delete(s.holds, v.Name)
		cl.Reserved = false
		s.write(Release, v.Name, cl)
	}
}

func (s *Server) overrule(v VM) {
	kind := Overrule
	if c, _ := s.sight.copyOf(v.Name); c.Behind {
		kind = EndBackup
	}
	v.Claim.Reserved = false
	s.write(kind, v.Name, v.Claim)
}

// written notes the outcome of a write. One without an answer may still be stored, so it gives no right.
func (s *Server) written(a Action, o Outcome) {
	if s.inEtcd--; o.Failed || a.Kind == EndBackup {
		return
	}
	if s.records.vm(a.VM).Claim = a.Claim; a.Kind == Reserve {
		s.holds[a.VM] = &hold{Hold: Hold{Claim: a.Claim}}
	}
}

// isUsed reports whether the owner of a claim may have continued alone.
func (s *Server) isUsed(vm string, cl registry.Claim) bool {
	used, exists := s.used[vm]
	return exists && (used == cl.Alone() || used.Epoch == 0 && cl.Reserved)
}

// use lets the primaries continue that wait for an epoch which they have reserved. It needs no etcd.
func (s *Server) use(now Time) {
	for _, vm := range sorted(s.holds) {
		if h := s.holds[vm]; s.sight.stateOf(vm, h.Claim) == Waiting && s.endPromise(now, vm) && now >= h.nextGive {
			s.used[vm], h.nextGive = h.Claim.Alone(), now+Second
			s.do(Action{Kind: Give, VM: vm, Claim: h.Claim.Alone()})
		}
	}
}

// PrepareHandover begins to release the reservation of a primary, and keeps it from making another for a while.
func (s *Server) PrepareHandover(now Time, token string) {
	s.handovers[token] = now
	s.read()
}

// MayHandOver reports whether the backup of a VM could claim it, and its server is not being switched off.
func (s *Server) MayHandOver(vm string) bool {
	v := s.records.vm(vm)
	reserving := s.inEtcd > 0 && slices.Contains(s.reserving, vm)
	return s.order == 0 && s.holds[vm] == nil && !reserving && (v == nil || !v.Claim.Reserved || v.Claim.Node != s.name)
}

// watchBackups notes the backups that were left behind. A server that still answers on the LAN well after its primary was free
// to continue was only cut off. If it fails later, confirming that it is off must not bring the old backup to life.
func (s *Server) watchBackups(now Time) {
	before := s.waits
	s.waits = map[string]Time{}
	for at, c := range s.sight.Copies {
		if v := s.records.vm(c.VM); c.State != Waiting || c.Behind || v == nil || !v.Claim.Reserved || v.Claim.Owner == c.Token {
			continue
		}
		s.waits[c.Token] = max(cmp.Or(before[c.Token], now), s.got.Covers[c.VM].Until)
		if outlived := s.sight.Echo - s.waits[c.Token]; outlived > silence && outlived < rebootTime {
			s.sight.Copies[at].Behind = true
			s.do(Action{Kind: NoteBehind, VM: c.VM})
		}
	}
}
