// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"tandem/internal/machine/mem"
	"tandem/internal/machine/tlb"
	"tandem/internal/machine/x86/isa"
)

// maxRepeat bounds the iterations of one step.
const maxRepeat = 4096

// str executes a string instruction. It updates the registers after each iteration, so that a fault finds
// them as they were before the iteration that faulted.
func str[T word](c *CPU, in *inst) next {
	repeat := in.Flags&(isa.Rep|isa.Repne) != 0
	if !repeat {
		return done(once[T](c, in))
	}
	mask := ^uint64(0) >> (64 - 8*in.Addr)
	compares := in.Op == isa.CMPS || in.Op == isa.SCAS
	for i := uint64(0); i < maxRepeat; i++ {
		count := c.r[isa.RCX] & mask
		if count == 0 {
			return goOn
		}
		n := uint64(1)
		if k := bulk[T](c, in, min(count, maxRepeat-i)); k > 0 {
			n = k
		} else if !once[T](c, in) {
			return faulted
		} else {
			c.foretell(in, min(count, maxRepeat-i)-1, size[T]())
		}
		i += n - 1
		count -= n
		c.putSized(isa.RCX, in.Addr, count)
		if compares && c.lazy.zf() != (in.Flags&isa.Repne == 0) {
			return goOn
		}
	}
	if c.r[isa.RCX]&mask == 0 {
		return goOn
	}
	return again
}

// once does one iteration.
func once[T word](c *CPU, in *inst) bool {
	var from, to uint64
	ok := true
	source, dest := in.Op != isa.STOS && in.Op != isa.SCAS, in.Op != isa.LODS
	if source {
		from, ok = c.stringAt(in, in.Seg, isa.RSI, size[T](), false)
	}
	if dest && ok {
		to, ok = c.stringAt(in, isa.ES, isa.RDI, size[T](), in.Op == isa.MOVS || in.Op == isa.STOS)
	}
	if !ok {
		return false
	}
	v := get[T](c, isa.RAX)
	if source {
		if v, ok = read[T](c, from); !ok {
			return false
		}
	}
	switch in.Op {
	case isa.MOVS, isa.STOS:
		ok = write(c, to, v) != faulted
	case isa.LODS:
		put(c, isa.RAX, v)
	default:
		var w T
		if w, ok = read[T](c, to); ok {
			subtracted(&c.lazy, v, w, v-w)
		}
	}
	if !ok {
		return false
	}
	if source {
		c.step(in, isa.RSI, size[T]())
	}
	if dest {
		c.step(in, isa.RDI, size[T]())
	}
	return true
}

// stringAt is the linear address that rSI or rDI points to.
func (c *CPU) stringAt(in *inst, seg, reg uint8, n uint64, write bool) (va uint64, ok bool) {
	off := c.r[reg] & (^uint64(0) >> (64 - 8*in.Addr))
	if c.mode == isa.Bits64 {
		if seg >= isa.FS {
			off += c.r[bases+seg]
		}
		return off, true
	}
	return c.linear(seg, off, n, write)
}

// step moves rSI or rDI by an element.
func (c *CPU) step(in *inst, reg uint8, n uint64) {
	if c.flags&flagDF != 0 {
		n = -n
	}
	c.putSized(reg, in.Addr, c.r[reg]+n)
}

// bulk does up to most iterations of MOVS or STOS at once, within one page of RAM for each operand, and
// returns their number. The result is the same as that of single iterations.
func bulk[T word](c *CPU, in *inst, most uint64) uint64 {
	if in.Op != isa.MOVS && in.Op != isa.STOS {
		return 0
	}
	down := c.flags&flagDF != 0
	to, n := stretch[T](c, in, isa.ES, isa.RDI, most)
	w := &c.ctx.Write[tlb.WriteIndex(to)]
	if w.Tag != to&^mem.PageMask {
		if w = &c.ctx.WriteSecond[tlb.SecondIndex(to)]; w.Tag != to&^mem.PageMask|tlb.Watched {
			return 0
		}
		n = c.beforeBreakpoint(to, n, size[T]())
	}
	var from uint64
	if in.Op == isa.MOVS {
		from, n = stretch[T](c, in, in.Seg, isa.RSI, n)
	}
	r := &c.ctx.Read[tlb.ReadIndex(from)]
	if in.Op == isa.MOVS && r.Tag != from&^mem.PageMask {
		if r = &c.ctx.ReadSecond[tlb.SecondIndex(from)]; r.Tag != from&^mem.PageMask|tlb.Watched {
			return 0
		}
		n = c.beforeBreakpoint(from, n, size[T]())
	}
	if n < 2 {
		return 0
	}
	bytes := n * size[T]()
	dest, moved := w.Add+to-c.origin, bytes
	if down {
		dest, moved = dest+size[T]()-bytes, -bytes
	}
	if in.Op == isa.STOS {
		fill(c.page(dest)[:bytes], get[T](c, isa.RAX))
		c.putSized(isa.RDI, in.Addr, c.r[isa.RDI]+moved)
		return n
	}
	src, ahead := r.Add+from-c.origin, uint64(0)
	if down {
		src += size[T]() - bytes
		ahead = src - dest
	} else {
		ahead = dest - src
	}
	if ahead < bytes { // it would read what it has written
		return 0
	}
	copy(c.page(dest)[:bytes], c.page(src))
	c.putSized(isa.RSI, in.Addr, c.r[isa.RSI]+moved)
	c.putSized(isa.RDI, in.Addr, c.r[isa.RDI]+moved)
	return n
}

// stretch returns the linear address that rSI or rDI points to, and how many of the next elements, up to most,
// lie in its page. That number is 0 if one of them is outside the segment, or if the register would wrap around.
func stretch[T word](c *CPU, in *inst, seg, reg uint8, most uint64) (va, n uint64) {
	down, write, mask := c.flags&flagDF != 0, reg == isa.RDI, ^uint64(0)>>(64-8*in.Addr)
	va, ok := c.stringAt(in, seg, reg, size[T](), write)
	if n = min(most, inPage[T](va, down)); !ok || n == 0 {
		return 0, 0
	}
	first, span := c.r[reg]&mask, (n-1)*size[T]()
	if down {
		first -= span
	}
	if _, ok := c.linear(seg, first, span+size[T](), write); !ok || first > mask-span {
		return 0, 0
	}
	return va, n
}

// inPage returns how many elements, starting with the one at an address, lie in that address's page.
func inPage[T word](va uint64, down bool) uint64 {
	off := va & mem.PageMask
	switch {
	case !down:
		return (mem.PageSize - off) / size[T]()
	case off+size[T]() > mem.PageSize:
		return 0
	}
	return off/size[T]() + 1
}

// foretell announces the stores of the next n elements at once, which the watcher of their page would
// otherwise be told one by one. That matters when a kernel clears a page that was a page table.
func (c *CPU) foretell(in *inst, n, size uint64) {
	to, from := c.r[isa.RDI], c.r[isa.RSI]
	if in.Addr != 8 || in.Op != isa.MOVS && in.Op != isa.STOS || c.flags&flagDF != 0 || to&mem.PageMask < size || c.ctx.Write[tlb.WriteIndex(to)].Tag == to&^mem.PageMask {
		return
	}
	n = min(n, (mem.PageSize-to&mem.PageMask)/size)
	if in.Op == isa.MOVS {
		if from&mem.PageMask < size {
			return // the next source page might fault
		}
		n = min(n, (mem.PageSize-from&mem.PageMask)/size)
	}
	if pa, ok := c.translate(to, store); ok && n > 0 {
		if off, ok := c.sys.RAM.Offset(pa, n*size); ok {
			c.sys.RAM.Touch(off, n*size)
		}
	}
}

// page returns the RAM from an offset to the end of its page.
func (c *CPU) page(off uint64) []byte {
	return c.sys.RAM.Page(mem.PFN(off >> mem.PageShift))[off&mem.PageMask:]
}

// fill repeats v.
func fill[T word](b []byte, v T) {
	for i := range size[T]() {
		b[i] = uint8(uint64(v) >> (8 * i))
	}
	for n := int(size[T]()); n < len(b); n *= 2 {
		copy(b[n:], b[:n])
	}
}

func init() {
	for _, op := range [...]isa.Op{isa.MOVS, isa.CMPS, isa.STOS, isa.LODS, isa.SCAS} {
		four(op, str[uint8], str[uint16], str[uint32], str[uint64])
	}
}
