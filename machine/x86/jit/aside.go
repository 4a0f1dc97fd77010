// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"encoding/binary"
	"fmt"

	"tandem/machine/jit/amd64"
)

// aside is code out of line. It is right behind the trace, in the same page of the host's memory, or if it is cold in a room
// for those of many traces: so what is executed lies close together.
type aside struct {
	write func(*translator, *aside)
	from  int32 // the displacement that leads here
	back  int32 // where the trace goes on
	done  int32 // and behind the instruction

	cold bool // it is with those of other traces

	site   Site
	access access
	base   amd64.Reg // what is looked for lies around this register, from lo on; or t0
	size   int32     // of what is looked for
	found  int32     // where it is kept for a window, or 0
	lo     int32
	to     int32 // where a bridge leads
	bridge int32 // its number in the trace

	// As of the jump.
	now, resume int32
	flags       flags
}

// asideIf jumps to code out of line on a condition.
func (t *translator) asideIf(c amd64.Cond, write func(*translator, *aside)) *aside {
	t.Jcc32(c, 0)
	return t.toAside(write)
}

// toAside has the displacement that was written last lead there. What else write must know is the caller's to add.
func (t *translator) toAside(write func(*translator, *aside)) *aside {
	t.asides = append(t.asides, aside{})
	x := &t.asides[len(t.asides)-1]
	x.write, x.from = write, int32(t.Here()-4)
	x.now, x.resume, x.flags = int32(t.now), int32(t.resume), t.flags
	return x
}

// coldIf and toCold are asideIf and toAside for what few traces ever need.
func (t *translator) coldIf(c amd64.Cond, write func(*translator, *aside)) *aside {
	x := t.asideIf(c, write)
	x.cold = true
	return x
}

func (t *translator) toCold(write func(*translator, *aside)) *aside {
	x := t.toAside(write)
	x.cold = true
	return x
}

// writeAsides writes those that are not cold, or all that are left.
func (t *translator) writeAsides(cold bool) {
	t.beside = true
	for i := 0; i < len(t.asides); i++ { // some add others
		x := &t.aside // asides may move, and one on the heap for each is dear
		if *x = t.asides[i]; x.write == nil || x.cold && !cold {
			continue
		}
		t.asides[i].write = nil
		t.now, t.resume, t.flags = int(x.now), int(x.resume), x.flags
		t.pointTo(int(x.from), t.Here())
		if t.Listing() {
			t.ListNote(fmt.Sprintf("out of line for %x", t.va+uint64(t.insts[t.now].Off)))
		}
		x.write(t, x)
	}
}

// pointTo directs the jump whose displacement is at a place of the cache to another.
func (t *translator) pointTo(place, to int) {
	binary.LittleEndian.PutUint32(t.RW[place:], uint32(to-place-4))
}

// goBack goes on in the trace.
func (t *translator) goBack(x *aside) { t.JumpTo(amd64.JMP32, int(x.back)) }
