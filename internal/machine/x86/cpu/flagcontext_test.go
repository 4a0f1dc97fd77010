// SPDX-License-Identifier: Apache-2.0

package cpu

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"tandem/internal/machine/x86/isa"
)

// A translator keeps the flags in one of several places, depending on what came before an instruction, and drops
// them, depending on what comes after it. Any instruction can be the first of a translation, because a slice can
// end before it. The tests in this file try those combinations, which random programs seldom hit.

// tiers make pairs whose second guest runs as one kind of translated code. The flag programs start at code, and
// their memory operands are at data.
var tiers = [...]struct {
	name       string
	code, data uint64
	newPair    func(t *testing.T) *pair
}{
	{"traces", lockCode, lockData, func(t *testing.T) *pair {
		p := newPair(t, 4<<20, nil)
		DirectAfter = never
		return p
	}},
	{"checked", lockCode, lockData, func(t *testing.T) *pair {
		p := newPair(t, 4<<20, nil)
		DirectAfter, shortLife = never, usualShortLife // each new program overwrites the last one
		return p
	}},
	{"mapped", lockCode, upperData, func(t *testing.T) *pair { return newMappedKernel(t, 0, nil) }},
	{"pinned", upperCode, upperData, func(t *testing.T) *pair { return newPinnedKernel(t, 0, false) }},
	{"direct", lockCode, lockData, func(t *testing.T) *pair { return newPair(t, 4<<20, nil) }},
}

// onEachTier runs a test for each tier and seed. Its function try runs a program from random registers and flags,
// in slices of the given lengths, and compares after each.
func onEachTier(t *testing.T, seeds int, test func(r *rand.Rand, try func(code []byte, lengths ...uint64))) {
	for _, tier := range tiers {
		for seed := *firstSeed; seed < *firstSeed+seeds; seed++ {
			t.Run(fmt.Sprint(tier.name, "/", seed), func(t *testing.T) {
				p, r := tier.newPair(t), rand.New(rand.NewPCG(uint64(seed), 64))
				p.both(func(g *fexGuest) { g.written = []uint64{g.place(lockData)} })
				var loaded []byte
				test(r, func(code []byte, lengths ...uint64) {
					if !slices.Equal(code, loaded) {
						p.b.listings, loaded = nil, code
						p.both(func(g *fexGuest) { g.bytes(lockCode, append(slices.Clip(code), 0xeb, 0xfe)) }) // jmp to itself
					}
					p.startAnywhere(r, tier.code, tier.data)
					for _, n := range lengths {
						p.run(n)
					}
				})
				// Direct code leaves the last direct.Margin steps of each slice to the interpreter.
				if s := p.b.sys.Stats().Translated; s.Steps < uint64(p.step)/16 || tier.name == "direct" && s.Direct < s.Steps/2 {
					t.Errorf("of %d steps, only %d were translated and %d ran as direct code", p.step, s.Steps, s.Direct)
				}
			})
		}
	}
}

// startAnywhere gives both guests the same random registers and flags, and refills the accounts that would make the
// engine leave its tier. RBX and RBP point to data.
func (p *pair) startAnywhere(r *rand.Rand, code, data uint64) {
	var regs [16]uint64
	for i := range regs {
		regs[i] = value(r)
	}
	regs[isa.RCX] = regs[isa.RCX]&^0xff | pick[uint64](r, 0, 1, 1, 5, 32, 63)
	regs[isa.RBX], regs[isa.RBP], regs[isa.RSP] = data, data+256, data+page/2
	flags := r.Uint64() & isa.Arithmetic
	p.both(func(g *fexGuest) {
		copy(g.r[:], regs[:])
		g.rip = code
		g.lazy.set(flags)
	})
	e := &p.b.sys.engine
	e.kernel.credit, e.pins.credit = kernelCredit, kernelCredit
	if clear(e.kernel.faults); p.b.ctx.account.direct {
		p.b.ctx.account.steps = firstCredit
	}
}

// flagForm tells apart the instructions whose flags a translator may treat differently.
type flagForm struct {
	op     isa.Op
	memory bool
	count  isa.Arg // of a shift
}

// flagInstructions returns an instruction with random operands for each form that reads or writes arithmetic flags.
// None of them faults or changes RBX, RBP or RSP. Each is followed by a NOT, which a conditional jump skips.
func flagInstructions(r *rand.Rand) (all [][]byte) {
	var heads [][]byte
	for _, prefix := range [][]byte{nil, {0x66}, {0xf3}} {
		for _, rex := range [][]byte{nil, {0x41}, {0x48}, {0x4d}} {
			for _, escape := range [][]byte{nil, {0x0f}, {0x0f, 0x38}} {
				heads = append(heads, slices.Concat(prefix, rex, escape))
			}
		}
	}
	heads = append(heads, []byte{0xc4, 0xe2, 0x78}, []byte{0xc4, 0xe2, 0xb8}) // VEX for BMI, with RAX or R8
	not := []byte{0x48, 0xf7, 0xd6}
	seen := map[flagForm]bool{}
	for _, n := range r.Perm(len(heads) * 256 * 8 * 2) {
		modrm := byte(n&7)<<3 | pick[byte](r, 0xc0, 0xc2)
		if n&8 != 0 {
			modrm = modrm&0x38 | isa.RBX
		}
		head := append(slices.Clip(heads[n>>12]), byte(n>>4))
		code := slices.Concat(head, []byte{modrm, pick[byte](r, 1, 3, 7), 0, 0, 0})
		in, ok := isa.Decode(code, isa.Bits64)
		if !ok || !isPlainFlagUser(&in) {
			continue
		}
		form := flagForm{op: in.Op, memory: in.Flags&isa.Mem != 0}
		if in.Op.Is(isa.DoubleShift) {
			form.count = in.Args[2]
		} else if in.Op.Is(isa.AnyShift) {
			form.count = in.Args[1]
		}
		if in.Op.Is(isa.Jcc) {
			copy(code[len(head):], []byte{byte(len(not)), 0, 0, 0})
		}
		if !seen[form] {
			seen[form], all = true, append(all, append(code[:in.Len], not...))
		}
	}
	return all
}

func isPlainFlagUser(in *isa.Inst) bool {
	e := in.Op.Effects()
	switch {
	case (e.Reads|e.Writes|e.Undefined)&isa.Arithmetic == 0, in.Op.Is(isa.Division | isa.StringOp):
		return false
	case in.Op.Is(isa.Jcc):
		return in.Size != 2
	case in.Flags&isa.Mem != 0 && (in.Base != isa.RBX || in.Op.Is(isa.BitTest) && in.Args[1] != isa.Ib):
		return false
	case in.General().Reg && !slices.Contains([]uint8{isa.RAX, isa.RDX, isa.RSI, isa.R8, isa.R12}, in.Reg):
		return false
	}
	return !slices.Contains([]isa.Op{isa.INT, isa.INT1, isa.INT3, isa.IRET, isa.SYSCALL, isa.SYSRET, isa.POPF, isa.PUSHF,
		isa.LOOPE, isa.LOOPNE, isa.LAR, isa.LSL, isa.VERR, isa.VERW}, in.Op)
}

var (
	loadRDI   = []byte{0x48, 0x8b, 0x7d, 0x00} // mov rdi, [rbp], whose TLB lookup clobbers the host's flags
	overwrite = []byte{0x48, 0x39, 0xd0}       // cmp rax, rdx

	// flagSources leave the flags in each of the places in which a translator keeps them.
	flagSources = [][]byte{
		nil, // as they are at the start of a translation
		overwrite,
		slices.Concat(overwrite, loadRDI), // they can be computed again
		slices.Concat([]byte{0x48, 0x3b, 0x03}, loadRDI), // cmp rax, [rbx]: again, from a saved operand
		slices.Concat([]byte{0x48, 0x11, 0xd0}, loadRDI), // adc rax, rdx: they cannot
		{0x48, 0x0f, 0xbc, 0xfa},                         // bsf rdi, rdx: all but ZF are undefined
		{0x48, 0xd3, 0xe7},                               // shl rdi, cl: the count decides which are undefined
		{0x31, 0xd2, 0x83, 0xcf, 0x01, 0xf9, 0xf7, 0xf7}, // xor edx, edx; or edi, 1; stc; div edi: Intel keeps this undefined carry
	}

	// flagUses are what may become of an instruction's flags.
	flagUses = [][]byte{
		nil, // they outlive the translation
		overwrite,
		slices.Concat(loadRDI, overwrite), // only a fault would show them
		slices.Concat([]byte{0x40, 0x0f, 0x90, 0xc7, 0x9f}, overwrite), // seto dil; lahf
	}
)

// Each instruction that uses the flags gives the interpreter's result wherever the flags were before it, and
// whatever becomes of them afterwards. A trace that started with RCR, and then overwrote the flags, once rotated the
// host's carry into the register.
func TestFlagsInEveryContext(t *testing.T) {
	onEachTier(t, max(*lockSeeds/4, 1), func(r *rand.Rand, try func([]byte, ...uint64)) {
		for _, instruction := range flagInstructions(r) {
			for _, source := range flagSources {
				for _, use := range flagUses {
					for code, i := slices.Concat(source, instruction, use), 0; i < 3; i++ {
						try(code, 130)
					}
				}
			}
		}
	})
}

// Loops of such instructions give the interpreter's result although their slices end anywhere, so that translations
// start at every instruction.
func TestFlagsAcrossSlices(t *testing.T) {
	onEachTier(t, max(*lockSeeds/4, 1), func(r *rand.Rand, try func([]byte, ...uint64)) {
		instructions, others := flagInstructions(r), slices.Concat(flagSources, flagUses, [][]byte{loadRDI, {0x9c, 0x9d}}) // pushf; popf
		for range 300 {
			var code []byte
			for range 1 + r.IntN(12) {
				code = append(code, pick(r, pick(r, instructions, instructions, others)...)...)
			}
			lengths := make([]uint64, 12)
			for i := range lengths {
				lengths[i] = 1 + r.Uint64N(300)
			}
			try(append(code, absolute(0xe9)(uint32(-len(code)-5))...), lengths...) // jmp to the start
		}
	})
}
