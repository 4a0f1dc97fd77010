// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"tandem/internal/base/tier"
	"tandem/internal/machine/jit/native"
	"tandem/internal/machine/x86/hosttest"
	"tandem/internal/machine/x86/isa"
)

// tried are the user instructions whose execution here is compared with the host's. Control
// transfer and what touches the system have tests of their own.
func tried(op isa.Op) bool {
	switch op {
	case isa.PUSHF, isa.PUSHSEG, isa.POPSEG, isa.MOVSEG, isa.POPF, isa.ENTER, isa.XLAT, isa.PAUSE:
		return false
	}
	return op.Is(isa.Integer)
}

// interesting values show what random ones rarely do.
var interesting = []uint64{0, 1, 2, 7, 0x7f, 0x80, 0xff, 0x7fff, 0x8000, 0xffff, 0x7fff_ffff, 0x8000_0000, 0xffff_ffff,
	1<<63 - 1, 1 << 63, ^uint64(0), 31, 32, 33, 63, 64}

func value(r *rand.Rand) uint64 {
	if r.IntN(3) == 0 {
		return interesting[r.IntN(len(interesting))]
	}
	return r.Uint64() >> r.IntN(64)
}

// undefined are the flags that the instruction leaves undefined with this count: all of them where its result is, too.
func undefined(in *isa.Inst, s *hosttest.State) uint64 {
	u := uint64(in.Op.Effects().Undefined)
	switch in.Op {
	case isa.ROL, isa.ROR, isa.RCL, isa.RCR, isa.SHL, isa.SHR, isa.SAR, isa.SHLD, isa.SHRD:
		count := uint64(1)
		last := in.Args[1]
		if in.Op == isa.SHLD || in.Op == isa.SHRD {
			last = in.Args[2]
		}
		switch last {
		case isa.CL:
			count = s.GPR[isa.RCX]
		case isa.Ib:
			count = in.Imm
		}
		if count &= 31; in.Size == 8 {
			if last == isa.Ib {
				count = in.Imm & 63
			} else if last == isa.CL {
				count = s.GPR[isa.RCX] & 63
			} else {
				count = 1
			}
		}
		if count == 0 {
			return 0
		}
		if count > 1 {
			u |= flagOF
		}
		if (in.Op == isa.SHLD || in.Op == isa.SHRD) && count > uint64(in.Size)*8 {
			u = arithmetic
		}
	}
	return u
}

// Every integer instruction does what the host does: registers, memory and defined flags are
// equal, undefined flags are 0.
func TestIntegerAgainstHost(t *testing.T) {
	if !hosttest.Supported() {
		t.Skip("the host is no x86-64-v3")
	}
	g := newGuest(t)
	g.Shutdown = func() {}
	r := rand.New(rand.NewPCG(1, 2))
	seen, failed := map[isa.Op]int{}, map[isa.Op]int{}
	tries := 200_000
	if tier.IsShort() {
		tries = 40_000
	}
	for range tries {
		code := randomCode(r)
		in, ok := isa.Decode(code, isa.Bits64)
		if !ok || !tried(in.Op) || in.Flags&isa.Mem != 0 && in.Op != isa.LEA && (in.Base != isa.RDI || in.Index != isa.None) || in.Flags&isa.SegOver != 0 {
			continue
		}
		code = code[:in.Len]
		var s hosttest.State
		s.MXCSR = 0x1f80
		for i := range s.GPR {
			s.GPR[i] = value(r)
		}
		s.GPR[isa.RSP], s.GPR[isa.RDI], s.GPR[isa.RSI] = hosttest.MemoryAt+0x800, hosttest.MemoryAt+0x1000, hosttest.MemoryAt+0x400
		s.GPR[isa.RBP] = hosttest.MemoryAt + 0x600
		if in.Op.Is(isa.StringOp) {
			s.GPR[isa.RCX] &= 63
		}
		if in.Op.Is(isa.BitTest) && in.Flags&isa.Mem != 0 {
			s.GPR[in.Reg] &= 0xfff
			if in.Reg == isa.RDI || in.Reg == isa.RSP {
				continue
			}
		}
		s.Flags = r.Uint64() & (arithmetic | flagDF)
		for _, at := range [...]int{0x400, 0x600, 0x800, 0x1000, 0x1000 + r.IntN(512)} {
			binary.LittleEndian.PutUint64(hosttest.Memory()[at:], value(r))
		}
		g.place(hosttest.MemoryAt, hosttest.Memory())
		before, ours := s, s
		g.executeHost(code, 1, &ours)
		if g.trapped || !canonical(ours.GPR[isa.RSP]) { // the host's threads need one that is
			g.begin()
			continue
		}
		hosttest.Run(code, &s)
		seen[in.Op]++
		u := undefined(&in, &before)
		if (in.Op == isa.SHLD || in.Op == isa.SHRD) && u == arithmetic && !native.AMD() {
			continue // the guest's result is AMD's, and never copied
		}
		want := s.Flags & (arithmetic | flagDF) &^ u
		if ours.GPR == s.GPR && ours.Flags&(arithmetic|flagDF) == want && bytes.Equal(g.memory(), hosttest.Memory()) {
			continue
		}
		if failed[in.Op]++; failed[in.Op] <= 2 {
			t.Errorf("% x %v size %d: flags %x before, ours %x, host's %x (undefined %x)", code, in.Op, in.Size, before.Flags, ours.Flags, want, u)
			for i := range s.GPR {
				if ours.GPR[i] != s.GPR[i] {
					t.Errorf("  r%d: %x before, ours %x, host's %x", i, before.GPR[i], ours.GPR[i], s.GPR[i])
				}
			}
			if !bytes.Equal(g.memory(), hosttest.Memory()) {
				t.Error("  memory differs")
			}
		}
	}
	for _, op := range isa.Integer.Ops() {
		if tried(op) && seen[op] == 0 && !only32[op] {
			t.Errorf("%v was never tried", op)
		}
	}
}

// only32 are not in 64-bit mode.
var only32 = map[isa.Op]bool{isa.PUSHA: true, isa.POPA: true, isa.DAA: true, isa.DAS: true, isa.AAA: true, isa.AAS: true,
	isa.AAM: true, isa.AAD: true, isa.SALC: true}

// randomCode is a random encoding, likelier with the prefixes that matter.
func randomCode(r *rand.Rand) []byte {
	var c []byte
	if r.IntN(4) == 0 {
		c = append(c, 0x66)
	}
	if r.IntN(6) == 0 {
		c = append(c, [...]byte{0xf2, 0xf3}[r.IntN(2)])
	}
	vex := r.IntN(12) == 0
	if vex {
		c = append(c[:0], 0xc4, 0xe0&^byte(r.IntN(8)<<5)|byte(2+r.IntN(2)), byte(r.Uint32())&^4)
	} else {
		if r.IntN(2) == 0 {
			c = append(c, 0x40|byte(r.IntN(16)))
		}
		switch r.IntN(4) {
		case 0, 1:
			c = append(c, 0x0f)
		case 2:
			if r.IntN(4) == 0 {
				c = append(c, 0x0f, 0x38)
			}
		}
	}
	if c = append(c, byte(r.Uint32())); vex {
		c[3] |= 0xf0
	}
	modrm := byte(r.Uint32()) | 0xc0
	if r.IntN(3) == 0 {
		modrm = modrm&0x38 | 7 // [rdi]
	}
	c = append(c, modrm)
	for range 10 {
		c = append(c, byte(r.Uint32()))
	}
	return c
}
