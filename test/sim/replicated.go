// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"errors"
	"slices"

	"tandem/internal/core/world"
	"tandem/internal/core/world/changes"
	"tandem/internal/core/world/checksum"
	"tandem/internal/machine/event"
)

// ReplicatedDisk is the address of a Site's own disk if a cluster manages it.
const ReplicatedDisk = world.ReplicatedPrefix + "sim"

// ManagedDisk returns one host's copy of a replicated disk that a cluster manages.
func (v *VM) ManagedDisk() *Storage {
	s := v.OwnDisk()
	s.Changes, s.Sums = &changes.Set{}, checksum.Blank(uint64(len(s.Bytes)))
	return s
}

func (s *Site) managed() bool { return s.Own != nil && s.Own.Changes != nil }

// reload reduces the recorded changes to what a new process would find in the write-intent bitmap.
func (s *Storage) reload() {
	if s.Changes != nil {
		s.Changes = changes.Load(s.Changes.Pairings(), s.Changes.Regions(uint64(len(s.Bytes))))
	}
}

func (s *Storage) sums(offset, length uint64) checksum.Sums {
	return s.Sums[offset/sector*checksum.Size:][:length/sector*checksum.Size]
}

func (s *Storage) forgetSums(offset, length uint64) {
	if s.Sums != nil {
		clear(s.sums(offset, length))
	}
}

// damaged reports whether a request reads data that does not match its checksums.
func (s *Storage) damaged(q event.DiskRequest) bool {
	return s.Sums != nil && q.Op == event.DiskRead &&
		checksum.Piece{Sums: s.sums(q.Offset, q.Length), Data: s.Bytes[q.Offset:][:q.Length]}.FirstDamaged() >= 0
}

// Rot corrupts a byte silently, as a failing drive does.
func (s *Storage) Rot(offset uint64) {
	s.Bytes[offset] ^= 0x55
	s.stable[offset] = s.Bytes[offset]
}

// Image returns a function that rolls the disk and all that is kept beside it back to the present moment.
func (s *Storage) Image() (restore func()) {
	data, sums, mark := slices.Clone(s.Bytes), slices.Clone(s.Sums), s.Mark
	set := changes.Load(s.Changes.Pairings(), s.Changes.Regions(uint64(len(data))))
	return func() { s.Bytes, s.stable, s.Sums, s.Mark, s.Changes = data, slices.Clone(data), sums, mark, set }
}

// Stable returns what the disk held at its last flush.
func (s *Storage) Stable() []byte { return s.stable }

// trackedDisk implements world.TrackedDisk.
type trackedDisk struct{ *Disk }

func (d trackedDisk) Pairings() []uint64  { return d.s.Changes.Pairings() }
func (d trackedDisk) Pair(pairing uint64) { d.s.Changes.Pair(pairing) }

func (d trackedDisk) Unpair() {
	d.s.Changes.Unpair()
	d.s.Since = SinceBase{}
}

// SinceBase is what a disk remembers for the archive.
type SinceBase struct {
	Base, mark    uint64
	written, next changes.Set
}

func (d trackedDisk) MarkBase(mark uint64) { d.s.Since.mark, d.s.Since.next = mark, changes.Set{} }

func (d trackedDisk) NameBase(mark, base uint64) {
	if s := &d.s.Since; s.mark == mark {
		d.s.run(event.DiskRequest{Op: event.DiskFlush})
		*s = SinceBase{Base: base, written: s.next}
	}
}

func (d trackedDisk) SinceBase(base uint64) ([]byte, bool) {
	return d.s.Written(), base != 0 && base == d.s.Since.Base
}

// Written returns a bit for each region that was written since the base.
func (s *Storage) Written() []byte { return s.Since.written.Regions(uint64(len(s.Bytes))) }

func (d trackedDisk) Suspect(offset, length uint64) { d.s.Changes.Add(0, offset, length) }

func (d trackedDisk) Settle(floor uint64) {
	d.s.w.Mark("a disk forgets changes")
	d.s.Changes.Settle(floor)
}

func (d trackedDisk) Survey(paired bool) world.Pending[changes.Bitmap] {
	o := &outcome[changes.Bitmap]{}
	d.site.soon(&o.done, func() {
		if paired {
			d.s.w.Mark("only changes are compared")
			o.v = d.s.Changes.Blocks(d.Size())
			return
		}
		o.v = changes.NewBitmap(d.Size())
		for b := uint64(0); b*changes.BlockSize < d.Size(); b++ {
			block := d.s.Bytes[b*changes.BlockSize : min((b+1)*changes.BlockSize, d.Size())]
			if slices.ContainsFunc(block, func(x byte) bool { return x != 0 }) {
				o.v.Set(b)
			}
		}
	})
	return o
}

// soon does something a little later, unless the process is gone by then.
func (s *Site) soon(done *bool, do func()) {
	s.p.touch()
	s.v.w.After(s.Slow+s.v.w.chance.Between(100*Microsecond, 3*Millisecond), func() {
		if !s.p.Gone() {
			do()
			*done = true
			s.p.Wake()
		}
	})
}

// Replicate implements world.Site.
func (s *Site) Replicate(event.DeviceID, string, uint64) world.Pending[world.TrackedDisk] {
	o := &outcome[world.TrackedDisk]{}
	s.soon(&o.done, func() {
		if !s.managed() {
			o.err = errors.New("this host keeps no replicated disks")
			return
		}
		d, err := s.follow()
		o.v, o.err = trackedDisk{d}, err
	})
	return o
}

// Synchronized implements world.Site.
func (s *Site) Synchronized(epoch event.Epoch) world.Pending[bool] {
	o := &outcome[bool]{}
	s.soon(&o.done, func() {
		rec, err := s.v.Arbiter.Read()
		switch {
		case err != nil || s.Cut:
			o.err = errUnreachable
		case rec.Epoch == epoch && !s.claimed:
			s.Own.Mark, o.v = s.Own.Mark.Claimed(s.v.Name, world.DiskClaim{Epoch: epoch, Owner: rec.Owner}), true
		}
	})
	return o
}
