// SPDX-License-Identifier: Apache-2.0

package jit

import "tandem/machine/x86/isa"

// kind is what the translator knows of an instruction without its registers and numbers. It finds that out once for each
// isa.Pattern, and has it in one place: whoever translates finds little in the processor's caches.
type kind struct {
	write   writer
	effects isa.Effects
	flow    flow
	known   bool
	near    bool // it may lead to another place of its page
	ends    bool // its trace, always
	counts  bool // what it does to flags depends on a number
	stores  bool
	aligned bool            // its memory operand must be
	copied  [2][2][2]answer // by user, vectors and trapping

	memory  uint16 // 1 if it has a memory operand
	implied uses
	fields  [3]struct{ reads, writes uint8 } // 1 for what is done with ModRM.reg, ModRM.rm and VEX.vvvv
	general isa.Fields
	form    Form

	// How it is written, if that is quick: what stands before REX and behind that, in bits.
	quick              bool
	prefix             uint8
	prefixLen, codeLen uint8
	code               uint16
	imm                uint8 // bytes
}

// answer is one that may depend on registers and numbers.
type answer uint8

const (
	unknown answer = iota
	yes
	depends
)

// fieldsFrom is the first of the registers that learn puts into the fields: no instruction implies them.
const fieldsFrom = isa.R12

// kinds are those of patterns, and behind them those of the instructions of a trace that have none.
type kinds [isa.NumPatterns + maxRound]kind

// of returns what is known of the instruction at a place of its trace, whose bytes are b.
func (ks *kinds) of(in *isa.Inst, place int, b []byte) *kind {
	if in.Pattern == 0 {
		in.Pattern = isa.NumPatterns + uint16(place)
		k := &ks[in.Pattern]
		k.learn(in)
		return k
	}
	k := &ks[in.Pattern]
	if !k.known {
		k.learn(in)
		k.learnCode(in, b)
	}
	return k
}

func (k *kind) learn(in *isa.Inst) {
	*k = kind{
		write: writerOf(in), effects: in.Op.Effects(), flow: flowOf(in),
		known: true, ends: in.Op != isa.JMP && leaves(in), counts: in.Op.Is(isa.AnyShift),
		near:   in.ModRM == 0 && (in.Op == isa.JMP || in.Op == isa.CALL || in.Op.Is(isa.Jcc)),
		stores: in.Writes(), aligned: aligned(in), general: in.General(),
	}
	if in.Flags&isa.Mem != 0 {
		k.memory = 1
	}
	probe := *in
	probe.Reg, probe.RM, probe.V, probe.Base, probe.Index = fieldsFrom, fieldsFrom+1, fieldsFrom+2, isa.None, isa.None
	reads, writes := probe.Uses()
	for i := range k.fields {
		k.fields[i].reads, k.fields[i].writes = uint8(reads>>(fieldsFrom+i)&1), uint8(writes>>(fieldsFrom+i)&1)
	}
	k.learnForm(in)
	const implied = 1<<fieldsFrom - 1
	k.implied.reads, k.implied.writes = uint16(reads)&implied, uint16(writes)&implied
	for _, base := range [...]uint8{isa.RSP, isa.RBP} { // of PUSH, say
		_, _, loads := registerAccess(&probe, base, false)
		_, _, stores := registerAccess(&probe, base, true)
		if loads || stores {
			k.implied.bases |= 1 << base
		}
	}
}

// learnCode finds out how an instruction with a Pattern is written, if it has ModRM.
func (k *kind) learnCode(in *isa.Inst, b []byte) {
	if in.ModRM == 0 {
		return
	}
	k.quick, k.imm = true, in.ImmLen()
	k.code, k.codeLen = uint16(b[in.ModRM-1]), 8
	if in.ModRM > 1 && b[in.ModRM-2] == 0x0f {
		k.code, k.codeLen = 0x0f|k.code<<8, 16
	}
	for _, p := range b[:in.ModRM-1] {
		if p == 0x66 || p|1 == 0xf3 && k.codeLen == 16 { // see copyAny
			k.prefix, k.prefixLen = p, 8
		}
	}
}

// usesOf are the general registers that an instruction reads and writes.
func (k *kind) usesOf(in *isa.Inst) uses {
	const none = 31 // isa.None and isa.RIP are above all registers
	reg, rm, v := in.Reg&15, in.RM&15, in.V&15
	f := &k.fields
	return uses{
		reads: k.implied.reads | uint16(f[0].reads)<<reg | uint16(f[1].reads)<<rm | uint16(f[2].reads)<<v |
			uint16(1<<(in.Base&none)|1<<(in.Index&none)),
		writes: k.implied.writes | uint16(f[0].writes)<<reg | uint16(f[1].writes)<<rm | uint16(f[2].writes)<<v,
		bases:  k.implied.bases | k.memory<<(in.Base&none),
	}
}

func (k *kind) flowOf(in *isa.Inst) flow {
	if k.counts {
		return flowOf(in)
	}
	return k.flow
}

// copiesKind is copies, asked for once where that is enough.
func (t *translator) copiesKind(k *kind, in *isa.Inst) bool {
	a := t.answerFor(k)
	if *a == yes && in.Reg < isa.AH && in.RM < isa.AH && in.Base != isa.RIP && !k.near {
		return true
	}
	ok := t.copies(in)
	if ok && *a == unknown {
		*a = yes
		if systemOf(in) != nil || in.Op == isa.STOS || in.Op == isa.MOVS || k.counts || in.MMX() {
			*a = depends
		}
	}
	return ok
}

// answerFor is what is known of that, for the code at hand.
func (t *translator) answerFor(k *kind) *answer {
	return &k.copied[index(t.user)][index(t.vectors)][index(t.trapping)]
}
