// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"
	"slices"

	"tandem/internal/core/history"
	"tandem/internal/machine/event"
)

// # Why does an unreadable sector keep its old content in a base?
//
// Failing the base would end the history of the whole VM for 512 bytes, just when a drive is failing. The content in
// the base before is right unless the guest has written the sector since, and zeros are never better. The base lists
// the block, so the next base tries it again, also after a restart or a failover. A protected VM repairs the sector
// from the other copy.

// One unreadable sector must not make every base fail. So a read for a base that fails is repeated in smaller pieces, down
// to single sectors, and the daemon is told which of those are missing. From then on each such sector is a piece of its own
// from the start. That matters for the last reads of a base, which are exact only if none of their pieces is begun later.

const (
	// maxUnreadable is how many sectors may be found unreadable before the disk counts as broken, and bases fail.
	maxUnreadable = 2048
	// splitInto is how many pieces a piece that has failed becomes.
	splitInto = 16
)

// baseRead is a read that the daemon has asked for.
type baseRead struct {
	Place
	attempt uint32
	final   bool // one of those at the step of the base
	data    []byte
	pieces  int      // that are not done
	missing []uint64 // offsets of sectors
	failure string   // why it is of no use
}

// piece is a part of such a read that a disk is working on.
type piece struct {
	of             *baseRead
	id             uint64
	offset, length uint64
}

// read begins a read, unless the disk has none of the blocks.
func (a *archiver) read(e history.Extent, attempt uint32, final bool) bool {
	e, size := a.within(e)
	if e.First >= e.End {
		return false
	}
	at, end := e.First*history.BlockSize, min(e.End*history.BlockSize, size)
	r := &baseRead{Place: Place{e.Slot, at}, attempt: attempt, final: final, data: make([]byte, end-at)}
	var cuts []uint64
	for _, bad := range a.unreadable {
		if bad.Slot == e.Slot && at <= bad.Offset && bad.Offset < end {
			cuts = append(cuts, bad.Offset, bad.Offset+sectorSize)
		}
	}
	slices.Sort(cuts)
	for _, cut := range append(cuts, end) {
		if cut > at {
			a.readPiece(r, at, cut-at)
			at = cut
		}
	}
	return true
}

func (a *archiver) readPiece(r *baseRead, offset, length uint64) {
	a.archiveReads++
	r.pieces++
	p := piece{r, forArchive.number(a.archiveReads), offset, length}
	a.pieces = append(a.pieces, p)
	a.devices.Disks[r.Slot].Submit(event.DiskRequest{Device: r.Slot, ID: p.id, Op: event.DiskRead, Offset: offset, Length: length})
}

// readDone takes a piece, and passes on a read that is whole.
func (a *archiver) readDone(done event.DiskDone) {
	if a == nil {
		return
	}
	i := slices.IndexFunc(a.pieces, func(p piece) bool { return p.id == done.ID })
	if i < 0 {
		return
	}
	p, r := a.pieces[i], a.pieces[i].of
	a.pieces = slices.Delete(a.pieces, i, i+1)
	if done.Status == event.DiskOK {
		copy(r.data[p.offset-r.Offset:], done.Data)
	} else {
		a.pieceFailed(p)
	}
	if r.pieces--; r.pieces == 0 {
		a.answerRead(r)
	}
}

func (a *archiver) pieceFailed(p piece) {
	r, at := p.of, Place{p.of.Slot, p.offset}
	failure := fmt.Sprintf("the disk in slot %d could not be read at byte %d", at.Slot, at.Offset)
	switch {
	case p.length == sectorSize && slices.Contains(a.unreadable, at):
		r.missing = append(r.missing, at.Offset)
	case len(a.unreadable) >= maxUnreadable || a.devices.Disks[at.Slot] == nil:
		r.failure = failure
	case p.length == sectorSize:
		r.missing, a.unreadable = append(r.missing, at.Offset), append(a.unreadable, at)
		if a.tracked[at.Slot].disk != nil {
			a.primary().damage.unverified = true // another copy may have the sector
		}
	default:
		if r.final {
			r.failure = failure
		}
		step := (p.length/sectorSize + splitInto - 1) / splitInto * sectorSize
		for done := uint64(0); done < p.length; done += step {
			a.readPiece(r, p.offset+done, min(step, p.length-done))
		}
	}
}

func (a *archiver) answerRead(r *baseRead) {
	m := history.Message{Kind: history.Blocks, Base: r.attempt, Slot: r.Slot, At: r.Offset, Data: r.data}
	if r.failure != "" {
		m.Kind, m.Data, r.missing = history.Failed, []byte(r.failure), nil
	}
	for _, offset := range r.missing {
		a.w.Archive.Send(history.Message{Kind: history.Unreadable, Base: r.attempt, Slot: r.Slot, At: offset})
	}
	a.w.Archive.Send(m)
	if r.final && r.attempt == a.base.request.Base {
		a.base.reads--
	}
}

// mayLack reports whether a base may lack a sector that a request reads. The log must then keep what the guest got.
func (a *archiver) mayLack(q event.DiskRequest) bool {
	return q.Op == event.DiskRead && slices.ContainsFunc(a.unreadable, func(bad Place) bool {
		return bad.Slot == q.Device && bad.Offset < q.Offset+q.Length && q.Offset < bad.Offset+sectorSize
	})
}
