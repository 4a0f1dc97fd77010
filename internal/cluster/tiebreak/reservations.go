// SPDX-License-Identifier: Apache-2.0

package tiebreak

import (
	"cmp"
	"maps"
	"slices"

	"tandem/internal/cluster/registry"
)

const (
	// awayTime is how long the witness must be away before a reservation is made. It is longer than cluster.DependentAfter.
	awayTime = 5 * Second
	// handoverTime is how long a primary that was told to hand over makes no new reservation.
	handoverTime = 15 * Second
	// rebootTime is how soon a server that has failed may answer on the LAN again.
	rebootTime = 16 * Second
)

// reservations is the part of a Server that makes, uses and ends reservations.
//
// It reads the records only while none of its writes is under way, and writes only what it has decided after the last read. So no
// decision is based on records that lack one of its own writes.
type reservations struct {
	holds        map[string]*hold          // by VM
	used         map[string]registry.Claim // by VM: the claim that Give has stored on the drive, or is about to store
	handovers    map[string]Time           // by the primary's token: when its handover was prepared
	waits        map[string]Time           // by the backup's token: since when it waits for a primary that is free to continue
	exposedSince Time                      // since when the quorum has depended on the other server
	inEtcd       int                       // the number of reads and writes that are under way in etcd
	reserving    []string                  // the VMs for which a Reserve was begun since the last read
}

// Hold is the right to use a reservation. It exists only while etcd has that reservation, and no release is on its way there.
type Hold struct {
	Claim    registry.Claim `json:"claim"`
	Promised bool           `json:"promised"`
}

type hold struct {
	Hold
	promisedAt, boundUntil Time // when the last promise was made, and when all promises end
	ending                 bool // it is about to be used or released, so it is not promised again
	nextWaiver             Time // when a waiver may be asked for again
	nextGive               Time // when Give may be repeated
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

// reconcile takes the outcome of a Read, and brings the reservations in etcd up to date.
func (s *Server) reconcile(now Time, o Outcome) {
	s.inEtcd--
	if o.Failed {
		return
	}
	s.records, s.reserving = o.Records, nil
	s.forgetEnded(now)
	s.exposedSince = cmp.Or(s.exposedSince, now)
	if s.records.Witness == Present {
		s.exposedSince = 0
	}
	begin := s.records.Witness == None || s.records.Witness == Away && now-s.exposedSince >= awayTime
	for _, v := range s.records.VMs {
		switch {
		case v.Claim.Node == s.name:
			s.reconcileVM(now, v, begin || v.Claim.Reserved && s.records.Witness != Present)
		case v.Claim.Reserved && v.HolderOff:
			s.overrule(v)
		}
	}
}

// forgetEnded drops the holds whose reservations are gone, and the notes of deleted VMs.
func (s *Server) forgetEnded(now Time) {
	maps.DeleteFunc(s.handovers, func(_ string, at Time) bool { return now-at > handoverTime })
	maps.DeleteFunc(s.holds, func(vm string, h *hold) bool { v := s.records.vm(vm); return v == nil || v.Claim != h.Claim })
	for _, vm := range sortedKeys(s.used) {
		if v := s.records.vm(vm); v == nil || s.used[vm].Epoch == 0 && !v.Claim.Reserved {
			delete(s.used, vm)
			s.do(Action{Kind: Forget, VM: vm})
		}
	}
}

// reconcileVM records, makes or releases the reservation of a VM whose claim belongs to this server. due says that the VM should
// have a reservation.
func (s *Server) reconcileVM(now Time, v VM, due bool) {
	cl, h, state := v.Claim, s.holds[v.Name], s.sight.stateOf(v.Name, v.Claim)
	_, handingOver := s.handovers[cl.Owner]
	isEnding := h != nil && h.ending
	canReserve := state == Leading && v.Reservable && !handingOver
	wanted := due && canReserve && !isEnding
	switch {
	case s.isUsed(v.Name, cl):
		s.write(Record, v.Name, cl.Alone())
	case state == Unseen, h != nil && (wanted || state == Waiting): // nothing is known yet, or the hold is still needed
	case wanted: // even if etcd has the reservation already, because this write makes a release fail that is still on its way
		cl.Reserved, s.reserving = true, append(s.reserving, v.Name)
		s.write(Reserve, v.Name, cl)
	case cl.Reserved && s.orderUntil == 0 && (h == nil || s.endPromise(now, v.Name)):
		delete(s.holds, v.Name)
		cl.Reserved = false
		s.write(Release, v.Name, cl)
	}
}

func (s *Server) overrule(v VM) {
	kind := Overrule
	if c, _ := s.sight.copyOf(v.Name); c.LeftBehind {
		kind = EndBackup
	}
	v.Claim.Reserved = false
	s.write(kind, v.Name, v.Claim)
}

// written notes the outcome of a write. A failed write may still have been stored, but it gives no right to use a reservation.
func (s *Server) written(a Action, o Outcome) {
	s.inEtcd--
	if o.Failed || a.Kind == EndBackup {
		return
	}
	s.records.vm(a.VM).Claim = a.Claim
	if a.Kind == Reserve {
		s.holds[a.VM] = &hold{Hold: Hold{Claim: a.Claim}}
	}
}

// isUsed reports whether the owner of a claim may have continued alone.
func (s *Server) isUsed(vm string, cl registry.Claim) bool {
	used, exists := s.used[vm]
	return exists && (used == cl.Alone() || used.Epoch == 0 && cl.Reserved)
}

// useReservations lets each primary continue that is waiting for its reserved epoch. It does not need etcd.
func (s *Server) useReservations(now Time) {
	for _, vm := range sortedKeys(s.holds) {
		h := s.holds[vm]
		if s.sight.stateOf(vm, h.Claim) != Waiting {
			continue
		}
		free := s.endPromise(now, vm)
		if free && now >= h.nextGive {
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

// MayHandOver reports whether the backup of a VM could claim the next epoch, and the backup's server is not being switched off.
func (s *Server) MayHandOver(vm string) bool {
	v := s.records.vm(vm)
	reserving := s.inEtcd > 0 && slices.Contains(s.reserving, vm)
	reserved := v != nil && v.Claim.Reserved && v.Claim.Node == s.name
	mayBeReserved := s.holds[vm] != nil || reserving || reserved
	return s.orderUntil == 0 && !mayBeReserved
}

// watchBackups notes the backups that were left behind. If the other server still answers on the LAN well after its primary was
// free to continue, that server was only cut off, and its primary has most likely continued. If that server fails later,
// confirming that it is off must not let the outdated backup take over.
func (s *Server) watchBackups(now Time) {
	before := s.waits
	s.waits = map[string]Time{}
	for at, c := range s.sight.Copies {
		v := s.records.vm(c.VM)
		reservedByPeer := v == nil && c.Yields || v != nil && v.Claim.Reserved && v.Claim.Owner != c.Token
		if c.State != Waiting || c.LeftBehind || !reservedByPeer {
			continue
		}
		s.waits[c.Token] = max(cmp.Or(before[c.Token], now), s.got.Covers[c.VM].Until)
		if outlived := s.sight.Echo - s.waits[c.Token]; outlived > silence && outlived < rebootTime {
			s.sight.Copies[at].LeftBehind = true
			s.do(Action{Kind: NoteLeftBehind, VM: c.VM})
		}
	}
}
