// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"tandem/internal/base/tier"
	"tandem/internal/machine/state"
	"tandem/internal/machine/x86/hosttest"
	"tandem/internal/machine/x86/isa"
)

// Nothing that a guest's kernel can do harms the process: random system instructions over
// random tables, descriptors and registers neither panic nor run for ever.
func TestHostile(t *testing.T) {
	seeds := uint64(150)
	if tier.IsShort() {
		seeds = 40
	}
	g := newTrapping(t)
	down := false
	g.Shutdown = func() { down = true }
	for seed := range seeds {
		r := rand.New(rand.NewPCG(seed, 9))
		g.begin()
		g.idt, g.gdt = table{idtAt, 0x1ff}, table{gdtAt, 0xff}
		scatter(g, r)
		down = false
		for range 300 {
			g.place(hosttest.CodeAt&^0xfff+uint64(r.IntN(0x1000)), hostileCode(r))
			for i := range g.r[:16] {
				if r.IntN(8) == 0 {
					g.r[i] = hostileValue(r)
				}
			}
			if used, yield := g.Run(0, 50); used < 50 && !yield && !down {
				t.Fatalf("seed %d: %d steps of 50, and no yield", seed, used)
			}
			if down || g.wait != Running {
				g.wait = Running
				g.rip = hosttest.CodeAt
			}
		}
	}
}

// scatter puts nonsense where the processor's tables are.
func scatter(g *guest, r *rand.Rand) {
	for range 40 {
		at := [...]uint64{tables, tables + 0x1000, tables + 0x2000, 0x4000, idtAt, gdtAt, tssAt}[r.IntN(7)]
		g.poke(at+8*uint64(r.IntN(64)), hostileValue(r))
	}
	g.poke(tables, tables+0x1000|7) // or little would be executed
	g.poke(tables+0x1000, tables+0x2000|7)
	g.poke(tables+0x2000, mapped)
	g.poke(tables+0x2000+8*(hosttest.CodeAt>>21), harness|mapped)
}

func hostileValue(r *rand.Rand) uint64 {
	switch r.IntN(5) {
	case 0:
		return uint64(r.IntN(ramSize))
	case 1:
		return hosttest.MemoryAt + uint64(r.IntN(0x2000))
	case 2:
		return []uint64{0xc000_0080, 0x4b56_4d01, 0x1b, 0x6e0, 0x830, 0xc000_0101, 0x277}[r.IntN(7)]
	}
	return value(r)
}

// hostileCode is random code with more system instructions than chance would give.
func hostileCode(r *rand.Rand) []byte {
	if r.IntN(3) > 0 {
		return randomCode(r)
	}
	var modrm [12]byte
	binary.LittleEndian.PutUint64(modrm[:], r.Uint64())
	return append([]byte{0x0f, [...]byte{0x00, 0x01, 0x02, 0x03, 0x05, 0x07, 0x20, 0x22, 0x22, 0x30, 0x32, 0xae, 0xa1, 0xb2, 0xb4}[r.IntN(15)]}, modrm[:]...)
}

// A forged state is refused, or is one that the processor can go on from.
func TestForgedState(t *testing.T) {
	g := newTrapping(t)
	g.Shutdown = func() {}
	var b bytes.Buffer
	g.State(state.Saver(&b))
	whole := b.Bytes()
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 1))
		forged := bytes.Clone(whole)
		for range 1 + r.IntN(20) {
			forged[r.IntN(len(forged))] = uint8(r.Uint32())
		}
		in := state.Loader(bytes.NewReader(forged[:len(forged)-r.IntN(2)*r.IntN(len(forged))]))
		if g.State(in); in.Err() == nil {
			g.Run(0, 100)
		}
	}
}

// An operand that goes round the end of the address space to a page that the TLB has is no
// operand in that page: its first bytes would lie before it.
func TestRoundTheEnd(t *testing.T) {
	g := newTrapping(t)
	for name, code := range map[string][]byte{
		"mov [rsi], rax":       {0x48, 0x89, 0x06},
		"mov rax, [rsi]":       {0x48, 0x8b, 0x06},
		"movups [rsi], xmm0":   {0x0f, 0x11, 0x06},
		"vmovups [rsi], ymm0":  {0xc5, 0xfc, 0x11, 0x06},
		"paddb xmm0, [rsi]":    {0x66, 0x0f, 0xfc, 0x06},
		"lock xadd [rsi], rax": {0xf0, 0x48, 0x0f, 0xc1, 0x06},
	} {
		g.r[isa.RSI] = 0
		if n, vector := g.one(code...); n != goOn {
			t.Errorf("%s at 0: exception %d", name, vector)
		}
		g.r[isa.RSI] = ^uint64(2)
		if n, _ := g.one(code...); n != faulted {
			t.Errorf("%s at -3: no exception", name)
		}
	}
}
