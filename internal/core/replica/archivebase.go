// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/core/history"
	"tandem/internal/core/migrate"
	"tandem/internal/core/world/overlap"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/internal/machine/mem"
)

// A primary takes the bases of its VM's archive while the guest runs on. Its disks need no freeze: they keep
// overlapping requests in order, so reads that are submitted at one step return the content of that step.
// On KVM, pages may be saved after the guest has changed them again. The checkpoints up to Taken correct that.

// base is the work on one base.
type base struct {
	*primary                 // nil if there is none
	request  history.Message // of the kind Take
	tracking bool            // the engine was asked to track written pages

	memory *machine.Saving // from Begun until its last piece
	rest   ft.Time         // until then the guest runs, so that saving takes a fifth of its time
	begun  bool
	reads  int       // that are not done
	exact  event.Seq // the entry from which the base is exact; 0 until that is known
}

// logged sees an entry. The first checkpoint that ends after the last page was saved makes the base exact.
func (b *base) logged(e event.Entry) {
	if b.begun && b.memory == nil && b.exact == 0 && e.GoLive {
		b.exact = e.Seq
	}
}

func (a *archiver) answer(kind history.Kind, m history.Message) {
	m.Kind, m.Base = kind, a.base.request.Base
	a.w.Archive.Send(m)
}

// readAhead begins a read of a round before Take.
func (a *archiver) readAhead(m history.Message) {
	list, err := history.DecodeExtents(m.Data)
	if err != nil || len(list) != 1 || history.Count(list) > history.MaxRead {
		a.w.Archive.Send(history.Message{Kind: history.Failed, Base: m.Base, Data: []byte("the request is invalid")})
	} else if !a.read(list[0], m.Base, false) {
		a.w.Archive.Send(history.Message{Kind: history.Blocks, Base: m.Base, Slot: list[0].Slot, At: list[0].First * history.BlockSize})
	}
}

// within returns the part of an extent that its disk has now, and the size of that disk.
func (a *archiver) within(e history.Extent) (history.Extent, uint64) {
	var size uint64
	if devices := a.m.Config().Devices; int(e.Slot) < len(devices) && isDisk(devices[e.Slot]) && a.devices.Disks[e.Slot] != nil {
		size = devices[e.Slot].Capacity
	}
	e.End = min(e.End, history.ExtentOf(e.Slot, 0, size).End)
	return e, size
}

// keepBase does what is due for a base, and returns when there is more to do.
func (a *archiver) keepBase(p *primary) (due ft.Time) {
	if a == nil {
		return ft.Never
	}
	if a.log == nil {
		last, _ := p.engine.Executed()
		a.begin(last)
	}
	a.shareNames()
	switch b := &a.base; {
	case b.primary == nil:
	case !b.begun:
		a.beginBase()
		return a.now + ft.Millisecond
	case b.memory != nil:
		return a.saveMemory()
	case b.reads == 0 && b.exact != 0:
		a.log.Close(a.millis(a.now) + 1)
		a.answer(history.Taken, history.Message{Seq: b.exact})
		a.base = base{}
	}
	return ft.Never
}

// beginBase fixes the base at this step, if that is possible.
func (a *archiver) beginBase() {
	b := &a.base
	if _, exited := a.m.Exited(); exited || b.source != nil || b.taking.Under || b.starting.under || b.ft.Leaving() {
		a.endBase(history.Busy, "")
		return
	}
	if !b.tracking {
		b.tracking = true
		_ = b.engine.follow(cloneBegins) // it does not fail
	}
	if !b.engine.seesWrites() {
		return
	}
	b.engine.mark() // the machine may have run on since its last entry, and a backup might not get that far
	if err := b.engine.follow(cloneFreezes); err != nil {
		a.giveUpBase(err.Error())
		return
	}
	b.collectOutputs()
	blocks, ok := a.lastBlocks()
	if !ok || a.log.Breaks() || readsBeforeWrite(a.m.PendingDisk()) {
		a.endBase(history.Busy, "")
		return
	}
	memory, err := a.m.StartSaving()
	if err != nil {
		a.giveUpBase(err.Error())
		return
	}
	b.memory, b.begun = memory, true
	a.announceBase()
	for _, e := range blocks {
		for first := e.First; first < e.End; first += history.MaxRead {
			if a.read(history.Extent{Slot: e.Slot, First: first, End: min(first+history.MaxRead, e.End)}, b.request.Base, true) {
				b.reads++
			}
		}
	}
	a.markBase(b.primary)
}

func (a *archiver) announceBase() {
	seq, step := a.base.engine.Executed()
	if !kindOf(a.m).savesLate {
		a.base.exact = seq
	}
	shape := history.Shape{Time: a.millis(a.clock()) + 1, Memory: uint64(a.m.Pages()) * mem.PageSize}
	for slot := range shape.Disks {
		_, shape.Disks[slot] = a.within(history.Extent{Slot: event.DeviceID(slot)})
	}
	a.log.Close(shape.Time)
	a.answer(history.Begun, history.Message{Seq: seq, At: uint64(step), Data: shape.Encode()})
}

// lastBlocks returns the blocks that the daemon lacks, unless there are too many.
func (a *archiver) lastBlocks() ([]history.Extent, bool) {
	asked, err := history.DecodeExtents(a.base.request.Data)
	since, known := a.log.WrittenSince(a.base.request.Seq)
	var all history.Extents
	for _, e := range append(asked, since...) {
		e, _ = a.within(e)
		all.Add(e)
	}
	list := all.List()
	return list, err == nil && known && history.Count(list) <= history.MaxTake
}

// readsBeforeWrite reports whether a pending read comes before a write to the same place, which the base may have already.
func readsBeforeWrite(pending []event.DiskRequest) bool {
	for i, q := range pending {
		if q.Op == event.DiskRead && slices.ContainsFunc(pending[i+1:], func(w event.DiskRequest) bool { return w.Device == q.Device && overlap.Conflict(q, w) }) {
			return true
		}
	}
	return false
}

var savedKinds = [...]history.Kind{machine.SavedHead: history.Head, machine.SavedPages: history.Pages, machine.SavedState: history.State}

// saveMemory sends a piece of the machine, or several while the guest writes to its memory faster than that.
func (a *archiver) saveMemory() (due ft.Time) {
	b := &a.base
	hurry := func() bool { return b.memory.Saved() >= migrate.MaxSaved/2 }
	if b.memory.Saved() >= migrate.MaxSaved+int(a.m.Pages()/16) {
		a.giveUpBase("the guest changes its memory faster than this host can save it")
		return ft.Never
	}
	for began := a.clock(); a.w.Archive.Room(); {
		if a.now < b.rest && !hurry() {
			return b.rest
		}
		kind := savedKinds[b.memory.Part()]
		piece, more := b.memory.Next()
		for part := range slices.Chunk(piece, 1<<20) { // a kernel is one piece, and the pages of one are fewer
			a.answer(kind, history.Message{Data: part})
		}
		if !more {
			a.endSaving()
			b.engine.mark()
			return a.now
		}
		if a.now = a.clock(); !b.idle {
			b.rest = a.now + 4*(a.now-began)
		}
		if !hurry() {
			return b.rest
		}
	}
	return ft.Never
}

func (a *archiver) endSaving() {
	b := &a.base
	if b.memory != nil {
		b.memory.End()
	}
	if b.tracking {
		_ = b.engine.follow(cloneEnds) // it does not fail
	}
	b.memory, b.tracking = nil, false
}

// giveUpBase ends a base that is being taken, for what matters more. Without a reason, the daemon has asked for that.
func (a *archiver) giveUpBase(why string) {
	if a != nil && a.base.primary != nil {
		a.endBase(history.Failed, why)
	}
}

func (a *archiver) endBase(kind history.Kind, why string) {
	a.endSaving()
	a.answer(kind, history.Message{Data: []byte(why)})
	a.base = base{}
}
