// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"errors"
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/core/history"
	"tandem/internal/core/world/changes"
	"tandem/internal/machine/event"
)

// Each copy of a tracked disk remembers what was written to it since the archive's newest base, also while the VM is off.
// So the first base after a start reads only that, on whichever host the VM starts.
//
//	primary                                                    backup
//	fixes a base, and marks its disks      ── resyncMark ──►   marks them; it has executed nothing that comes later
//	the daemon has stored it (history.Named)
//	names the base, and when the backup
//	has done all that the base holds       ── resyncBase ──►   names it

// baseMark is the newest base that this primary has fixed.
type baseMark struct {
	id      uint64 // 0: there is none
	attempt uint32
	output  event.OutputID // the last one in the base
	backups []*ft.Follower // that have the mark, and not the names
	names   *history.Names // nil until the daemon has stored the base
	lacks   ft.Slots       // the disks that were repaired after its step
}

// markBase comes at the step of a base, when its last reads have been submitted.
func (a *archiver) markBase(p *primary) {
	a.mark = baseMark{id: p.session(), attempt: a.base.request.Base, output: a.m.LastOutput()}
	if len(p.gate.parked) == 0 && len(p.failures.broken) == 0 { // otherwise a backup may have done a write that the base lacks
		a.mark.backups = slices.DeleteFunc(slices.Clone(p.ft.Followers()), func(f *ft.Follower) bool {
			return f.State() != ft.Protected || a.lineOf(f) == nil
		})
	}
	for slot := range event.DeviceID(event.MaxSlots) {
		if a.tracked[slot].disk == nil {
			continue
		}
		a.tracked[slot].disk.MarkBase(a.mark.id)
		for _, f := range a.mark.backups {
			a.lineOf(f).Send(resyncHead(resyncMark, slot, a.mark.id))
		}
	}
}

// nameBase takes the names under which the daemon will ask for the changes since the base that it has stored.
func (a *archiver) nameBase(m history.Message) {
	names, err := history.DecodeNames(m.Data)
	if err != nil || a.mark.id == 0 || m.Base != a.mark.attempt {
		return
	}
	a.mark.names, a.repaired = &names, a.mark.lacks
	for slot, name := range names {
		if disk := a.tracked[slot].disk; disk != nil && name != 0 {
			disk.NameBase(a.mark.id, name)
		}
	}
}

// shareNames passes those names on to each backup whose disks have come as far as the base.
func (a *archiver) shareNames() {
	if a.mark.names == nil {
		return
	}
	a.mark.backups = slices.DeleteFunc(a.mark.backups, func(f *ft.Follower) bool {
		l := a.lineOf(f)
		if l == nil || f.Status().Backup.Disk < a.mark.output {
			return l == nil
		}
		for slot, name := range a.mark.names {
			if t := &a.tracked[slot]; t.disk != nil && name != 0 && !t.failed {
				l.Send(binary.LittleEndian.AppendUint64(resyncHead(resyncBase, event.DeviceID(slot), a.mark.id), name))
			}
		}
		return true
	})
}

// takeBaseMark does for a backup's disk what the primary has done for its own.
func (r *backup) takeBaseMark(op byte, slot event.DeviceID, mark uint64, name []byte) error {
	switch t := &r.tracked[slot]; {
	case r.rep == nil || op == resyncBase && len(name) != 8:
		return errors.New("the mark of a base is malformed, or came before the VM's state")
	case t.disk == nil || t.failed:
	case op == resyncMark:
		t.disk.MarkBase(mark)
	default:
		t.disk.NameBase(mark, binary.LittleEndian.Uint64(name))
	}
	return nil
}

// tellChanges answers for each disk that knows what was written to it since a base.
func (a *archiver) tellChanges(m history.Message) {
	names, _ := history.DecodeNames(m.Data) // invalid names are all 0, which no disk knows
	for slot, name := range names {
		disk := a.tracked[slot].disk
		if disk == nil {
			continue
		}
		regions, known := disk.SinceBase(name)
		if list := regionExtents(event.DeviceID(slot), regions); known && len(list) <= history.MaxExtents {
			a.w.Archive.Send(history.Message{Kind: history.Changed, Base: m.Base, Slot: event.DeviceID(slot), Data: history.EncodeExtents(list)})
		}
	}
}

func regionExtents(slot event.DeviceID, regions []byte) (list []history.Extent) {
	for i := range uint64(len(regions)) * 8 {
		if regions[i/8]>>(i%8)&1 == 0 {
			continue
		}
		e := history.ExtentOf(slot, i*changes.RegionSize, changes.RegionSize)
		if last := len(list) - 1; last >= 0 && list[last].End == e.First {
			list[last].End = e.End
			continue
		}
		list = append(list, e)
	}
	return list
}
