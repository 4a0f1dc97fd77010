// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"encoding/binary"

	"tandem/machine/jit/amd64"
)

// A bridge is a direct jump from one page of code to another. It needs no look-up, only to know that the other page
// lies where it did when Go led the bridge there: that has a number, by which Frame.Landings tells its address in this
// address space.
const (
	NumLandings = 1 << 15
	// NoPage in Frame.Landings is no address of a page.
	NoPage = 1

	guardAt = 16 // of the displacement that says which number, from the beginning of a guard
)

// bridge begins a jump to a place in another page, as it is seen from the one at hand, by its guard. Until the context
// knows the way there the site leaves.
func (t *translator) bridge(to int32, s Site) (number int) {
	s.Jump, s.Bridge = true, true
	t.resume = t.Here()
	t.landing(to)
	t.RM(amd64.CMP, amd64.S64, t1, at(landingsAt))
	t.bridges = append(t.bridges, 0)
	x := t.asideIf(amd64.NE, (*translator).unknown)
	x.site, x.to, x.bridge = s, to, int32(len(t.bridges)-1)
	return len(t.bridges) - 1
}

// landing puts the address of the page that a bridge leads to into t1.
func (t *translator) landing(to int32) {
	t.Load(amd64.S64, t1, at(pageAt))
	t.Lea(sizes[t.word], t1, amd64.At(t1, to&^(pageSize-1)))
}

// unknown is out of line: a bridge that the context does not know.
func (t *translator) unknown(x *aside) {
	t.Lea(amd64.S64, t0, amd64.At(t1, x.to&(pageSize-1)))
	t.callThunk(t.thunks.leave)
	t.write(x.site, t.bridges[x.bridge])
}

// cross ends the jump, after the instruction at hand. The page that it leads to is in t1.
func (t *translator) cross(number int) {
	t.Store(amd64.S64, at(pageAt), t1)
	t.giveBack()
	t.Jump32(amd64.JMP32, 0)
	t.bridges[number] = t.Here() - 4
}

// Bridge leads a bridge, whose guard and displacement Left has told, to code in the page of a number.
func (c *Cache) Bridge(guard, displacement, code uintptr, number uint16) (place uint32) {
	place = uint32(guard-c.base) + guardAt
	c.guard(place, number)
	c.tr.pointTo(int(displacement-c.base), int(code-c.base))
	return place
}

// Cut takes back what Bridge did, by its place.
func (c *Cache) Cut(place uint32) { c.guard(place, 0) }

func (c *Cache) guard(place uint32, number uint16) {
	binary.LittleEndian.PutUint32(c.rw[place:], uint32(landingsAt+8*int32(number)))
}
