// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"slices"

	"tandem/machine/mem"
)

// warmth counts how often blocks have run that are not translated. Two that share a place share the count
// too: if each began anew, a loop of both would never be hot.
type warmth []uint16

const (
	warmPlaces = 1 << 17
	warmBits   = 6 // of the count; those above tell the block
	maxWarmth  = 1<<warmBits - 1
)

// place is that of the block that a key stands for, and what tells it from others there.
func (w warmth) place(key uint64) (p *uint16, tag uint16) {
	const golden = 0x9e37_79b9_7f4a_7c15
	h := key * golden
	return &w[h>>32%warmPlaces], uint16(h>>48) &^ maxWarmth
}

// warms counts an execution of a block that has run before, and reports whether that is all there is to
// do: it is not hot yet.
func (w warmth) warms(key uint64) bool {
	p, tag := w.place(key)
	if n := *p - tag; n == 0 || n >= min(uint16(HotAfter), maxWarmth)-1 {
		return false
	}
	*p++
	return true
}

// isHot counts one of any block, and reports whether there were enough.
func (w warmth) isHot(key uint64) bool {
	p, tag := w.place(key)
	n := *p&maxWarmth + 1
	hot := n >= min(uint16(HotAfter), maxWarmth)
	if hot {
		n = 0 // or what comes here next would be
	}
	*p = tag | n
	return hot
}

// barred is the offset of an instruction at which no translation begins, in some variants.
type barred struct {
	off      uint16
	variants uint8
}

// bars reports whether none begins at an offset.
func (cp *codePage) bars(off uint16, v variant) bool {
	for i := range cp.barred {
		if b := &cp.barred[i]; b.off == off {
			return b.variants>>v&1 != 0
		}
	}
	return false
}

func (cp *codePage) bar(off uint16, v variant) {
	i := slices.IndexFunc(cp.barred, func(b barred) bool { return b.off == off })
	if i < 0 {
		i = len(cp.barred)
		cp.barred = append(cp.barred, barred{off: off})
	}
	cp.barred[i].variants |= 1 << v
}

// heat is what is known of a block.
type heat uint8

const (
	warming        heat = iota // not executed often enough
	untranslatable             // its first instruction is the interpreter's
	translatedNow
)

// heat counts an execution of the block at an address, which is in a page of code, and translates it once it is hot.
func (e *engine) heat(cp *codePage, va uint64, v variant) heat {
	off := uint16(va & mem.PageMask)
	if !e.warmth.isHot(cp.id | uint64(off)) {
		return warming
	}
	if cp.bars(off, v) {
		return untranslatable
	}
	if e.jit.Full() || e.settled() {
		e.dropTranslated()
	}
	if e.jit.Translate(e.nativePage(cp, v), off, e.codeOf(cp, va, v)) {
		return translatedNow
	}
	cp.bar(off, v)
	return untranslatable
}

// HotAfter says at which run a block is translated. Tests set it to 1.
var HotAfter uint8 = 2
