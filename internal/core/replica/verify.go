// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/core/world/changes"
	"tandem/internal/core/world/checksum"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// A verification compares the copies of the tracked disks while the guest runs, one piece at a time:
//
//	primary                                               each backup (verified.go)
//	inspects a piece           ── inspect ──►             executes the log that far, and inspects it
//	                           ◄── summary ──
//	if the summaries differ or show damage:
//	inspects it again          ── inspect, whole ──►
//	                           ◄── piece ──
//	judges, and repairs itself ── write … ──►             repairs itself
//	and begins with that piece again, until nothing is left to repair
//
// The guest waits for none of this. Sectors that it writes during a round are skipped: every copy has just
// been given new data and checksums there. A repair is submitted before any later write of the guest,
// on a backup too, because the channel keeps order.

const (
	verifyPiece = changes.RegionSize
	// maxRepairs is how often a piece is repaired before what is still wrong counts as unresolved.
	maxRepairs = 2
	// roundTime is how long a round may take. A channel that breaks and is restored loses its packets.
	roundTime = 60 * ft.Second
)

// Verification is one that is in progress, or the last one.
type Verification struct {
	Number      uint64 // 0: there was none
	Under       bool
	Err         error  // why it was given up
	Done, Total uint64 // bytes of all disks
	Copies      int    // that are compared

	Repaired        map[string]uint64 // sectors, by the name of the copy
	Unresolved      uint64            // sectors that are damaged or differ, and were not repaired
	FirstUnresolved Place
	Lost            []Lost // the first of them
}

// Place is a byte of a disk.
type Place struct {
	Slot   event.DeviceID
	Offset uint64
}

// VerifyOptions say how the disks are verified.
type VerifyOptions struct {
	Rate   uint64 // bytes a second
	Prefer string // names the copy that is right where the checksums can't tell; empty for none
}

// verifier is the part of a primary that verifies its replicated disks.
type verifier struct {
	verifierNeeds
	m       *machine.Machine
	disks   *[event.MaxSlots]world.Disk
	tracked *[event.MaxSlots]tracked

	verifying verifying
	offered   offers
	moving    *moving
	damage    *damage
}

// verifying is the work on a Verification.
type verifying struct {
	Verification
	rate      uint64
	backups   []*ft.Follower // copy 0 is this one, and copy i+1 is backups[i]
	preferred int
	sizes     [event.MaxSlots]uint64 // of the tracked disks, when it began

	at      Place
	due     ft.Time // of the next piece
	round   *round  // nil between two pieces
	repairs int     // rounds that have repaired this piece
	wrong   []int   // sectors of each copy that the first of them found
	lastID  uint64
}

// round is one inspection of a piece on all copies.
type round struct {
	id       uint64
	length   uint64
	whole    bool // the backups send the data, and not only a summary
	deadline ft.Time
	written  []bool // by the guest, for each sector
	answers  []*inspection
}

// inspection is what one copy holds in a piece. Of a backup it has either the piece or the rest.
type inspection struct {
	checksum.Summary
	next  uint64 // the copy has nothing between the piece's end and this offset
	piece checksum.Piece
}

// Verification returns how the newest verification goes.
func (r *Replica) Verification() Verification {
	v := r.primary().verifier.verifying.Verification
	v.Repaired, v.Lost = maps.Clone(v.Repaired), slices.Clone(v.Lost)
	return v
}

// Verify begins to compare and repair the copies of the VM's replicated disks. If a verification is in
// progress, it begins again.
func (r *Replica) Verify(o VerifyOptions) error {
	p, err := r.running()
	if err != nil {
		return err
	}
	backups, ready := p.readyBackups()
	v := verifying{rate: o.Rate, backups: backups, preferred: checksum.NoCopy, lastID: p.verifier.verifying.lastID}
	if o.Prefer != "" {
		v.preferred = slices.Index(p.copyNames(backups), o.Prefer)
	}
	switch {
	case !p.anyTracked():
		return refused("the VM has no replicated disk that a cluster manages")
	case o.Rate < checksum.LeastVerifyRate:
		return refused("a rate of %d bytes a second: give at least %d", o.Rate, checksum.LeastVerifyRate)
	case !ready:
		return refused("a backup is being created or was just lost (%v): try again when the VM is protected", p.ft.State())
	case p.mover.moving.Phase != report.NotMoving:
		return refused("the disk in slot %d is being moved: try again when the move has finished", p.mover.moving.Slot)
	case o.Prefer != "" && v.preferred == checksum.NoCopy:
		return refused("the VM has no copy with the token %q: the primary's status lists them", o.Prefer)
	}
	v.Verification = Verification{Number: p.verifier.verifying.Number + 1, Under: true, Copies: 1 + len(backups), Repaired: map[string]uint64{}}
	for slot, t := range p.tracked {
		if t.disk != nil {
			v.sizes[slot] = t.disk.Size()
			v.Total += v.sizes[slot]
		}
	}
	p.verifier.verifying, p.damage.unverified = v, false
	p.report(Event{Kind: report.VerifyBegan, Text: fmt.Sprintf("the disks are being verified: %d MiB on %d of the hosts", v.Total>>20, v.Copies)})
	return nil
}

// StopVerifying gives a verification up.
func (r *Replica) StopVerifying() error {
	p, err := r.operable()
	if err != nil {
		return err
	}
	if !p.verifier.verifying.Under {
		return refused("the disks are not being verified")
	}
	p.verifier.endVerifying(errors.New("the operator asked for it"))
	return nil
}

func (r *leader) copyNames(backups []*ft.Follower) []string {
	names := []string{r.cfg.FT.Name}
	for _, f := range backups {
		names = append(names, f.Peer().Name)
	}
	return names
}

// verifyDisks begins the next round when that is due, and returns when it has more to do by itself.
func (r *verifier) verifyDisks() (due ft.Time) {
	v := &r.verifying
	switch {
	case !v.Under:
		return ft.Never
	case r.moving.Phase != report.NotMoving:
		r.endVerifying(errors.New("a disk is being moved"))
	case v.round != nil && r.turnTime() >= v.round.deadline:
		r.endVerifying(fmt.Errorf("a host has not read disk %d at byte %d within %d s", v.at.Slot, v.at.Offset, roundTime/ft.Second))
	case v.round != nil:
		return v.round.deadline
	case r.turnTime() < v.due:
		return v.due
	case v.findPiece():
		r.beginRound(false)
		return r.turnTime()
	default:
		r.endVerifying(nil)
	}
	return ft.Never
}

// findPiece goes on to the next disk at the end of one, and reports whether a piece is left.
func (v *verifying) findPiece() bool {
	for int(v.at.Slot) < len(v.sizes) && v.at.Offset >= v.sizes[v.at.Slot] {
		v.at = Place{Slot: v.at.Slot + 1}
	}
	return int(v.at.Slot) < len(v.sizes)
}

// beginRound has all copies inspect the piece.
func (r *verifier) beginRound(whole bool) {
	v := &r.verifying
	disk := r.tracked[v.at.Slot].disk
	if disk == nil {
		r.endVerifying(fmt.Errorf("disk %d was detached", v.at.Slot))
		return
	}
	v.lastID++
	length := min(verifyPiece, v.sizes[v.at.Slot]-v.at.Offset)
	v.round = &round{id: forVerify.number(v.lastID), length: length, whole: whole, deadline: r.turnTime() + roundTime,
		written: make([]bool, length/checksum.Sector), answers: make([]*inspection, v.Copies)}
	for _, q := range r.m.PendingDisk() {
		v.guestAsked(q)
	}
	seq, _ := r.executed()
	q := inspectRequest{ID: v.round.id, Length: length, Whole: whole, Seq: seq, Output: r.m.LastOutput()}
	packet, _ := binary.Append(resyncHead(verifyInspect, v.at.Slot, v.at.Offset), binary.LittleEndian, q) // it has a fixed size
	for _, f := range v.backups {
		r.lineOf(f).Send(packet)
	}
	disk.Submit(q.at(v.at))
}

// guestAsked sees a disk request of the guest.
func (v *verifying) guestAsked(q event.DiskRequest) {
	if v.round == nil || q.Device != v.at.Slot || !q.Changes() {
		return
	}
	for at := max(q.Offset, v.at.Offset); at < min(q.Offset+q.Length, v.at.Offset+v.round.length); at += checksum.Sector {
		v.round.written[(at-v.at.Offset)/checksum.Sector] = true
	}
}

func (x *round) skips(sector int) bool { return x.written[sector] }

// inspected takes a request that this copy's disk has done for a verification. A repair that fails needs
// no attention here, because the next round finds the damage again.
func (r *verifier) inspected(done event.DiskDone) {
	x := r.verifying.round
	if x == nil || done.ID != x.id {
		return
	}
	piece, err := checksum.Decode(done.Data, x.length)
	if err != nil || done.Status != event.DiskOK {
		r.endVerifying(fmt.Errorf("the primary's host can't read disk %d%s", done.Device, r.fault(done.Device)))
		return
	}
	r.answeredRound(0, &inspection{piece.Summarize(), done.Offset, piece})
}

// verifyReply takes a backup's answer to an inspectRequest.
func (r *verifier) verifyReply(l *line, id uint64, b []byte) error {
	v := &r.verifying
	i := slices.Index(v.backups, l.follower)
	if v.round == nil || id != v.round.id || i < 0 { // of a verification that has ended
		return nil
	}
	var reply inspectReply
	n, err := binary.Decode(b, binary.LittleEndian, &reply)
	a := &inspection{Summary: reply.Summary, next: reply.Next}
	if err == nil && v.round.whole {
		a.piece, err = checksum.Decode(b[n:], v.round.length)
	}
	switch {
	case err != nil:
		return fmt.Errorf("the answer to a verification: %w", err)
	case reply.Failed:
		r.endVerifying(fmt.Errorf("a backup's host can't read disk %d at byte %d", v.at.Slot, v.at.Offset))
	default:
		r.answeredRound(i+1, a)
	}
	return nil
}

// answeredRound notes what a copy holds, and ends the round once all copies have answered.
func (r *verifier) answeredRound(number int, a *inspection) {
	x := r.verifying.round
	if x.answers[number] = a; slices.Contains(x.answers, nil) {
		return
	}
	wrong := func(a *inspection) bool { return a.Damaged || a.Fingerprint != x.answers[0].Fingerprint }
	switch {
	case x.whole:
		r.judge(x)
	case slices.ContainsFunc(x.answers, wrong):
		r.beginRound(true)
	default:
		r.endPiece(x)
	}
}

// judge repairs what can be repaired in a piece. Only a further round shows that it has been.
func (r *verifier) judge(x *round) {
	v := &r.verifying
	var pieces []checksum.Piece
	for _, a := range x.answers {
		pieces = append(pieces, a.piece)
	}
	verdict := r.judgeWithOffers(pieces, x)
	needed := slices.ContainsFunc(verdict.Repairs, func(p checksum.Patch) bool { return len(p) > 0 })
	if v.repairs == 0 {
		v.wrong = nil
		for _, patch := range verdict.Repairs {
			v.wrong = append(v.wrong, patch.Sectors())
		}
	}
	if needed && v.repairs < maxRepairs {
		v.repairs++
		for number, patch := range verdict.Repairs {
			for _, w := range patch {
				r.repair(number, repairWrite, v.at.Offset+w.Offset, w.Data)
			}
		}
		r.beginRound(true)
		return
	}
	for number, name := range r.copyNames(v.backups) {
		left := verdict.Repairs[number]
		if fixed := v.wrong[number] - left.Sectors(); fixed > 0 {
			v.Repaired[name] += uint64(fixed)
		}
		for _, w := range left {
			x.unresolved(v, w.Offset, uint64(len(w.Data)))
		}
	}
	for _, sector := range verdict.Undecided {
		x.unresolved(v, uint64(sector)*checksum.Sector, checksum.Sector)
	}
	r.endPiece(x)
}

// unresolved counts the sectors in a range of the piece, each once, and keeps them from being sealed.
func (x *round) unresolved(v *verifying, offset, length uint64) {
	if v.Unresolved == 0 {
		v.FirstUnresolved = Place{v.at.Slot, v.at.Offset + offset}
	}
	for sector := offset / checksum.Sector; sector < (offset+length)/checksum.Sector; sector++ {
		if !x.written[sector] {
			x.written[sector] = true
			v.Unresolved++
		}
	}
}

// repair has a copy write data or store checksums.
func (r *verifier) repair(number int, op byte, offset uint64, b []byte) {
	v := &r.verifying
	if number > 0 {
		r.lineOf(v.backups[number-1]).Send(append(resyncHead(op, v.at.Slot, offset), b...))
		return
	}
	v.lastID++
	q := repairRequest(op, Place{v.at.Slot, offset}, b)
	q.ID = forVerify.number(v.lastID)
	r.disks[q.Device].Submit(q)
	if op == repairWrite {
		r.archiveRepair(q)
	}
}

// endPiece gives checksums to the sectors in which the copies agree, and goes on to the next piece that
// holds anything on any copy. A single copy gets none, because it may be damaged already.
func (r *verifier) endPiece(x *round) {
	v := &r.verifying
	next, sums := v.sizes[v.at.Slot], checksum.Sums(nil)
	for number, a := range x.answers {
		next = min(next, max(a.next/verifyPiece*verifyPiece, v.at.Offset+x.length))
		if a.Unsealed && v.Copies > 1 {
			if sums == nil {
				sums = x.answers[0].piece.Seal(x.skips)
			}
			r.repair(number, repairSeal, v.at.Offset, sums)
		}
	}
	v.Done += next - v.at.Offset
	v.due = max(v.due, x.deadline-roundTime) + ft.Time(x.length*uint64(ft.Second)/v.rate)
	v.at.Offset, v.round, v.repairs = next, nil, 0
}

func (r *verifier) endVerifying(err error) {
	v := &r.verifying
	if !v.Under {
		return
	}
	v.Under, v.Err, v.round, r.offered = false, err, nil, nil
	var repaired uint64
	for _, name := range r.copyNames(v.backups) {
		repaired += v.Repaired[name]
	}
	e := Event{Kind: report.DiskDamaged}
	switch {
	case err != nil:
		e = Event{Kind: report.VerifyEnded, Text: "the verification of the disks was aborted: " + err.Error()}
	case v.Unresolved > 0:
		e.Text = fmt.Sprintf("the disks were verified: %d damaged sectors were repaired, and %d could not be, the first at byte %d of disk %d; "+
			"tandem disk verify says how to choose a copy", repaired, v.Unresolved, v.FirstUnresolved.Offset, v.FirstUnresolved.Slot)
	case repaired > 0:
		e.Text = fmt.Sprintf("the disks were verified: %d damaged sectors were repaired; check the drives of the hosts", repaired)
	default:
		e = Event{Kind: report.VerifyEnded, Text: "the disks were verified, and nothing is wrong"}
	}
	if err == nil && v.Unresolved == 0 {
		r.damage.reads = nil
	}
	r.report(e)
}
