// SPDX-License-Identifier: Apache-2.0

package history

import (
	"cmp"
	"slices"

	"tandem/internal/machine/event"
	"tandem/internal/machine/state"
)

// BlockSize is the unit in which changes to a disk are tracked and stored.
const BlockSize = 64 << 10

// MaxBlocks is the size of the largest disk, 1 PiB.
const MaxBlocks = 1 << 34

// Extent is the blocks from First to just before End of the disk in a slot.
type Extent struct {
	Slot       event.DeviceID
	First, End uint64
}

// ExtentOf returns the blocks that a range of bytes touches.
func ExtentOf(slot event.DeviceID, offset, length uint64) Extent {
	return Extent{slot, offset / BlockSize, min((offset+length+BlockSize-1)/BlockSize, MaxBlocks)}
}

// Extents is a set of blocks. The zero value is empty.
type Extents struct {
	list   []Extent
	sorted int // length of list after the last merge
}

// Add adds blocks.
func (s *Extents) Add(list ...Extent) {
	for _, e := range list {
		if e.First < e.End {
			s.list = append(s.list, e)
		}
	}
	if len(s.list) > 2*s.sorted+64 {
		s.merge()
	}
}

// List returns the set in order. No two of its extents touch.
func (s *Extents) List() []Extent {
	s.merge()
	return slices.Clone(s.list)
}

// Take is List, and empties the set.
func (s *Extents) Take() []Extent {
	list := s.List()
	*s = Extents{}
	return list
}

func (s *Extents) merge() {
	slices.SortFunc(s.list, func(a, b Extent) int { return cmp.Or(cmp.Compare(a.Slot, b.Slot), cmp.Compare(a.First, b.First)) })
	merged := s.list[:0]
	for _, e := range s.list {
		if last := len(merged) - 1; last >= 0 && merged[last].Slot == e.Slot && merged[last].End >= e.First {
			merged[last].End = max(merged[last].End, e.End)
		} else {
			merged = append(merged, e)
		}
	}
	s.list, s.sorted = merged, len(merged)
}

// Count returns the number of blocks in a list.
func Count(list []Extent) (n uint64) {
	for _, e := range list {
		n += e.End - e.First
	}
	return n
}

// Without returns the blocks of a list that another lacks. All three are in order, without overlaps.
func Without(list, other []Extent) (rest []Extent) {
	for _, e := range list {
		for len(other) > 0 && cmp.Or(cmp.Compare(other[0].Slot, e.Slot), cmp.Compare(other[0].End, e.First)) <= 0 {
			other = other[1:]
		}
		for i := 0; i < len(other) && other[i].Slot == e.Slot && other[i].First < e.End; i++ {
			if other[i].First > e.First {
				rest = append(rest, Extent{e.Slot, e.First, other[i].First})
			}
			e.First = other[i].End
		}
		if e.First < e.End {
			rest = append(rest, e)
		}
	}
	return rest
}

// OfSlot returns the extents of one disk, up to its size in bytes.
func OfSlot(list []Extent, slot event.DeviceID, size uint64) (own []Extent) {
	for _, e := range list {
		if e.End = min(e.End, ExtentOf(slot, 0, size).End); e.Slot == slot && e.First < e.End {
			own = append(own, e)
		}
	}
	return own
}

// MaxExtents bounds an encoded list.
const MaxExtents = 1 << 19

func extentsState(c *state.Coder, list *[]Extent) {
	state.List(c, list, MaxExtents, func(e *Extent) {
		state.U8(c, &e.Slot)
		state.U64(c, &e.First)
		state.U64(c, &e.End)
		if e.Slot >= event.MaxSlots || e.First >= e.End || e.End > MaxBlocks {
			c.Fail("blocks %d to %d of slot %d", e.First, e.End, e.Slot)
		}
	})
}

// EncodeExtents encodes a list.
func EncodeExtents(list []Extent) []byte {
	return encode(nil, func(c *state.Coder) { extentsState(c, &list) })
}

// DecodeExtents reads what EncodeExtents wrote.
func DecodeExtents(b []byte) (list []Extent, err error) {
	_, err = decode(b, func(c *state.Coder) { extentsState(c, &list) })
	return list, err
}
