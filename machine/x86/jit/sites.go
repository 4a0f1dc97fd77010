// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"encoding/binary"
	"fmt"

	"tandem/machine/core"
	"tandem/machine/jit/amd64"
)

// Translated code leaves by a call, and does not come back: behind it stands what Go must know of the place. So there is no list
// to be kept and searched, and both come into the processor's caches together.
//
//	reason, flags, steps left, size of the access
//	offset of the instruction, in two bytes
//	where to go on after a miss or with the x87 unit, and the displacement of a jump that Go leads: four bytes each, where there is one
const (
	siteLen     = 6
	resumingLen = siteLen + 4
	bridgeLen   = resumingLen + 4
)

// Flags of a site, in the order of write.
const (
	stores = 1 << iota
	mustAlign
	withoutWindows
	jumping
	bridging
)

// reasonNames are for listings.
var reasonNames = [core.Reasons]string{
	core.AtOffset: "no translation yet", core.Interpret: "interpret", core.Miss: "TLB miss", core.Short: "too few steps left", core.Barred: "load the x87 state",
}

// write puts a site behind the call that leaves there.
func (t *translator) write(s Site, displacement int) {
	if t.Listing() {
		t.ListData(fmt.Sprintf("exit record: %s, guest %#x", reasonNames[s.Reason], t.va+uint64(s.Off)))
		defer t.ListNote("")
	}
	flags := uint64(0)
	for i, is := range [...]bool{s.Store, s.Aligned, s.Narrow, s.Jump, s.Bridge} {
		if is {
			flags |= 1 << i
		}
	}
	t.Put(uint64(s.Reason)|flags<<8|uint64(s.Left)<<16|uint64(s.Size)<<24|uint64(s.Off)<<32, siteLen)
	if s.Bridge || s.Narrow {
		t.Put(uint64(uint32(t.resume))|uint64(displacement)<<32, bridgeLen-siteLen)
	} else if s.Reason == core.Miss || s.Reason == core.Barred || s.Jump {
		t.Put(uint64(uint32(t.resume)), resumingLen-siteLen)
	}
}

// Left finds the site behind which translated code left, and the address to go on at after a miss; for a bridge its guard. The
// displacement is that of the jump for Bridge or LeadToNarrow.
func (c *Cache) Left(at uint64) (s Site, resume, displacement uintptr) {
	b := c.rw[uintptr(at)-c.base:]
	if b[0] == byte(amd64.JMP8) { // a stub that may return jumps over the record; no Reason has that value
		b = b[amd64.Rel8Len:]
	}
	b = b[:bridgeLen]
	f := b[1]
	s = Site{Reason: core.Reason(b[0]), Left: b[2], Size: b[3], Off: binary.LittleEndian.Uint16(b[4:]),
		Store: f&stores != 0, Aligned: f&mustAlign != 0, Narrow: f&withoutWindows != 0, Jump: f&jumping != 0, Bridge: f&bridging != 0}
	return s, c.base + uintptr(binary.LittleEndian.Uint32(b[siteLen:])), c.base + uintptr(binary.LittleEndian.Uint32(b[resumingLen:]))
}
