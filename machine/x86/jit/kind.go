// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"tandem/machine/x86/emit"
	"tandem/machine/x86/isa"
)

// kind is what the translator knows of an instruction without its registers and numbers. It finds that out once for each
// isa.Pattern, and has it in one place: whoever translates finds little in the processor's caches.
type kind struct {
	emit.Form
	write   writer
	effects isa.Effects
	flow    flow
	near    bool // it may lead to another place of its page
	ends    bool // its trace, always
	counts  bool // what it does to flags depends on a number
	stores  bool
	aligned bool            // its memory operand must be
	copied  [2][2][2]answer // by user, vectors and trapping

	memory uint16 // 1 if it has a memory operand
	bases  uint16 // the registers by which it accesses the stack
}

// answer is one that may depend on registers and numbers.
type answer uint8

const (
	unknown answer = iota
	yes
	depends
)

// kinds are those of patterns, and behind them those of the instructions of a trace that have none.
type kinds [isa.NumPatterns + maxRound]kind

// of returns what is known of the instruction at a place of its trace, whose bytes are b.
func (ks *kinds) of(in *isa.Inst, place int, b []byte) *kind {
	borrowed := emit.FormIndex(in, place)
	k := &ks[in.Pattern]
	if borrowed || !k.Known {
		k.learn(in, b)
	}
	return k
}

func (k *kind) learn(in *isa.Inst, b []byte) {
	*k = kind{
		write: writerOf(in), effects: in.Op.Effects(), flow: flowOf(in),
		ends: in.Op != isa.JMP && leaves(in), counts: in.Op.Is(isa.AnyShift),
		near:   in.ModRM == 0 && (in.Op == isa.JMP || in.Op == isa.CALL || in.Op.Is(isa.Jcc)),
		stores: in.Writes(), aligned: emit.NeedsAlignment(in),
	}
	if in.Flags&isa.Mem != 0 {
		k.memory = 1
	}
	k.Learn(in, b)
	probe := emit.Marked(in)
	for _, base := range [...]uint8{isa.RSP, isa.RBP} { // of PUSH, say
		_, _, loads := registerAccess(&probe, base, false)
		_, _, stores := registerAccess(&probe, base, true)
		if loads || stores {
			k.bases |= 1 << base
		}
	}
}

// usesOf are the general registers that an instruction reads and writes.
func (k *kind) usesOf(in *isa.Inst) uses {
	reads, writes := k.Uses(in)
	return uses{reads, writes, k.bases | k.memory<<(in.Base&31)} // isa.None and isa.RIP are shifted out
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
		if systemOf(in) != nil || emit.DependsOnOperands(in) {
			*a = depends
		}
	}
	return ok
}

// answerFor is what is known of that, for the code at hand.
func (t *translator) answerFor(k *kind) *answer {
	return &k.copied[index(t.user)][index(t.vectors)][index(t.trapping)]
}
