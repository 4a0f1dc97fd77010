// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"bytes"
	"slices"

	"tandem/internal/core/world/checksum"
)

// Where no copy has a sector any more, an archive may. A verification lists such sectors, the daemon offers what the archive has
// there, and the next verification takes it for one more copy. That counts only where it matches the checksum of the guest's last write.

// Bounds of what one verification lists as lost, and of what is kept for the next.
const (
	maxLostRanges = 128
	maxLostBytes  = 4 << 20
)

// Lost is a range of a disk in which no copy is known to be right.
type Lost struct {
	Place
	Length uint64
}

// offers are sectors by their places.
type offers map[Place][]byte

// OfferSectors gives the next verification what some sectors may have held.
func (r *Replica) OfferSectors(at Place, data []byte) error {
	p, err := r.running()
	if err != nil {
		return err
	}
	v := &p.verifier
	switch {
	case at.Offset%checksum.Sector != 0 || len(data)%checksum.Sector != 0:
		return refused("an offer must have whole sectors")
	case len(v.offered)*checksum.Sector+len(data) > 2*maxLostBytes:
		return refused("too many sectors are on offer: verify the disks first")
	case v.offered == nil:
		v.offered = offers{}
	}
	for sector := range slices.Chunk(data, checksum.Sector) {
		v.offered[at] = bytes.Clone(sector)
		at.Offset += checksum.Sector
	}
	return nil
}

// judgeWithOffers is checksum.Judge for the piece of a round. It notes the sectors that remain lost.
func (r *verifier) judgeWithOffers(copies []checksum.Piece, x *round) checksum.Verdict {
	v := &r.verifying
	verdict := checksum.Judge(append(slices.Clip(copies), r.offered.piece(v.at, copies)), v.preferred, x.skips)
	verdict.Repairs = verdict.Repairs[:len(copies)]
	for _, sector := range verdict.Undecided {
		v.noteLost(Place{v.at.Slot, v.at.Offset + uint64(sector)*checksum.Sector})
	}
	return verdict
}

// piece returns a copy in which only the sectors that a checksum vouches for can be read.
func (o offers) piece(at Place, copies []checksum.Piece) checksum.Piece {
	p, _ := checksum.NewPiece(uint64(len(copies[0].Data)))
	for i := range p.Sums.Len() {
		data := o[Place{at.Slot, at.Offset + uint64(i)*checksum.Sector}]
		if data != nil && slices.ContainsFunc(copies, func(c checksum.Piece) bool { return c.Sums.At(i) == checksum.Of(data) }) {
			copy(p.Data[i*checksum.Sector:], data)
		} else {
			p.Sums.Set(i, checksum.Unreadable)
		}
	}
	return p
}

func (v *verifying) noteLost(at Place) {
	var total uint64
	for _, l := range v.Lost {
		total += l.Length
	}
	last := Lost{}
	if len(v.Lost) > 0 {
		last = v.Lost[len(v.Lost)-1]
	}
	follows := last.Length > 0 && last.Slot == at.Slot
	switch {
	case total >= maxLostBytes, follows && at.Offset < last.Offset+last.Length: // an earlier round of the piece has noted it
	case follows && at.Offset == last.Offset+last.Length:
		v.Lost[len(v.Lost)-1].Length += checksum.Sector
	case len(v.Lost) < maxLostRanges:
		v.Lost = append(v.Lost, Lost{at, checksum.Sector})
	}
}
