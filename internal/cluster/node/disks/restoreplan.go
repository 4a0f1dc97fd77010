// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/snapshot"
	"tandem/internal/host/volume"
)

// A restore writes each disk of a snapshot to the disk that it was taken of, in whichever drive and
// at whichever address that is now. It overwrites any other disk only if the operator says so.

// planRestore narrows the slots of a job to those that its snapshot has data for, and sets their sources.
func (fl *Filler) planRestore(v registry.VM, f *Job) error {
	sizes := map[int]uint64{}
	for slot := range v.Spec.Disks {
		disk, err := fl.snapshotDisk(*f, slot)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		sizes[slot] = disk.Size()
		disk.Close()
	}
	var had []volume.Disk
	if d := fl.catalog.DefinitionOf(f.Of, f.Snapshot); d != nil {
		had = d.Spec.Disks
	}
	return f.matchDisks(v, sizes, had)
}

// matchDisks does the work of planRestore. sizes has the sizes of the snapshot's disks, by slot. had lists the disks in the
// snapshot's definition, and is nil if the snapshot has none.
func (f *Job) matchDisks(v registry.VM, sizes map[int]uint64, had []volume.Disk) error {
	now := slotsNow(v, snapshot.Time(f.Snapshot), had)
	allowed, taken := f.Slots, map[int]bool{}
	for from := range sizes {
		if to, found := now[from]; found {
			taken[to] = true
		}
	}
	f.Slots, f.from = nil, map[int]int{}
	for _, from := range slices.Sorted(maps.Keys(sizes)) {
		to, found := now[from]
		movedOrSkipped := found && to != from || !found && f.OtherDisks == client.KeepOtherDisks
		switch {
		case f.Resume && movedOrSkipped:
			return api.Refuse("drive %d of %s no longer holds the disk that the snapshot's programs were using: leave out --resume", from, v.Name)
		case found:
		case f.OtherDisks == client.KeepOtherDisks:
			continue
		case f.OtherDisks == client.OverwriteOtherDisks && !v.Spec.Disks[from].IsEmpty() && !taken[from]:
			to = from
		default:
			return diskIsGone(v, from, had, taken[from])
		}
		if size := v.Spec.Disks[to].Size; size != 0 && size < sizes[from] {
			return api.Refuse("disk %d of %s had %d MiB in the snapshot, but now has %d MiB: grow the disk first", to, v.Name, sizes[from]>>20, size>>20)
		}
		if slices.Contains(allowed, to) {
			f.Slots, f.from[to] = append(f.Slots, to), from
		}
	}
	if len(f.Slots) == 0 {
		return api.Refuse("the snapshot %s has none of the disks of %s", f.Snapshot, v.Name)
	}
	return nil
}

// slotsNow maps the slots that a VM's disks had in a snapshot to the slots that they have now. The VM's history of its drives
// records moved disks. The snapshot's definition also reveals changes from before that history.
func slotsNow(v registry.VM, taken time.Time, had []volume.Disk) map[int]int {
	byHistory, byAddress := map[int]int{}, map[int]int{}
	for slot, disk := range v.Spec.Disks {
		was, address, attached := diskAt(v, slot, taken)
		if !attached {
			continue
		}
		byHistory[was] = slot
		if i := slices.IndexFunc(had, volume.Parse(address).Is); i >= 0 {
			byAddress[i] = slot
		} else if was < len(had) && had[was].Is(disk) { // the definition was saved after a move
			byAddress[was] = slot
		}
	}
	if had == nil || v.Made.After(taken) && len(byAddress) == 0 { // The VM was imported, or created again with new disks.
		return byHistory
	}
	return byAddress
}

// diskAt returns the slot and the address that the disk in a slot had at an earlier time. It reports false if the drive is empty, or if
// the disk was not attached then. It recognizes a disk that was attached again under another address, as after its store has turned on TLS.
func diskAt(v registry.VM, slot int, t time.Time) (was int, address string, attached bool) {
	disk := v.Spec.Disks[slot]
	attached = !disk.IsEmpty()
	is := func(noted string) bool { return noted != "" && volume.Parse(noted).Is(disk) }
	for _, c := range slices.Backward(v.DiskChanges) {
		switch {
		case !c.At.After(t):
		case is(c.New) && c.Old != "":
			disk = volume.Parse(c.Old)
		case is(c.New) && !c.Returned:
			return 0, "", false
		case is(c.New):
			attached = false
		case is(c.Old) && c.New == "":
			slot, attached = c.Slot, true
		}
	}
	return slot, disk.Address(), attached
}

// InSameDrives reports whether a VM has just the disks that it had at a time, each in the same drive.
func InSameDrives(v registry.VM, then time.Time, had []volume.Disk) bool {
	now := slotsNow(v, then, had)
	for slot, disk := range had {
		if to, found := now[slot]; !disk.IsEmpty() && (!found || to != slot) {
			return false
		}
	}
	return slices.EqualFunc(v.Spec.Disks, had, func(a, b volume.Disk) bool { return a.IsEmpty() == b.IsEmpty() })
}

// diskIsGone returns the error for a snapshot whose disk in a slot is no longer attached. taken says that the drive now holds
// another of the snapshot's disks.
func diskIsGone(v registry.VM, slot int, had []volume.Disk, taken bool) error {
	name := fmt.Sprintf("disk %d", slot)
	if slot < len(had) && had[slot].Address() != v.Spec.Disks[slot].Address() {
		name += " (" + had[slot].Address() + ")"
	}
	const keep = "give --other-disks keep to restore only the remaining disks"
	switch disk := v.Spec.Disks[slot].Address(); {
	case v.Spec.Disks[slot].IsEmpty():
		return api.Refuse("the snapshot has %s of %s, but that drive is now empty: attach a disk first with tandem disk attach, or %s", name, v.Name, keep)
	case taken:
		return api.Refuse("the snapshot has %s of %s, which is no longer attached: attach it again, or %s", name, v.Name, keep)
	default:
		return api.Refuse("the snapshot has %s of %s, but that drive now holds a different disk, %s: attach the original disk again, or %s, "+
			"or give --other-disks overwrite to lose the data on %s", name, v.Name, disk, keep, disk)
	}
}
