// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"math/bits"

	"tandem/machine/jit/amd64"
	"tandem/machine/x86/isa"
)

// A seating says in which of the host's registers the guest's are. Five have no seat, and are at home in the frame: those that compilers
// use least, but in loops and long computations that use others less.
type seating [16]amd64.Reg

const (
	atHome   = amd64.RSP
	guestRSP = amd64.R8
)

var usual = seating{
	isa.RAX: amd64.RAX, isa.RCX: amd64.R9, isa.RDX: amd64.RDX, isa.RBX: amd64.RBX,
	isa.RSP: guestRSP, isa.RBP: amd64.RBP, isa.RSI: amd64.RSI, isa.RDI: amd64.RDI,
	isa.R8: atHome, isa.R9: atHome, isa.R10: atHome, isa.R11: atHome,
	isa.R12: amd64.R12, isa.R13: amd64.R13, isa.R14: amd64.R14, isa.R15: atHome,
}

// ownSeats are the registers that usually are in those of their name.
const ownSeats = 1<<isa.RAX | 1<<isa.RDX | 1<<isa.RBX | 1<<isa.RBP | 1<<isa.RSI | 1<<isa.RDI | 1<<isa.R12 | 1<<isa.R13 | 1<<isa.R14

// keepSeats are the registers that instructions imply. All others that usually have a seat have that one or none: so an instruction that
// names a byte of one needs no other prefix.
const keepSeats = 1<<isa.RAX | 1<<isa.RDX | 1<<isa.RSP

// seatings are those that code has, by number. The usual one is the first.
type seatings struct {
	all     []seating
	numbers map[seating]uint16
}

func (s *seatings) reset() { *s = seatings{[]seating{usual}, map[seating]uint16{usual: 0}} }

func (s *seatings) full() bool { return len(s.all) > 1<<15 }

func (s *seatings) number(x seating) uint16 {
	n, ok := s.numbers[x]
	if !ok {
		n = uint16(len(s.all))
		s.all, s.numbers[x] = append(s.all, x), n
	}
	return n
}

func home(guest uint8) amd64.Mem { return at(homeAt + 8*int32(guest)) }

func (t *translator) seat(guest uint8) amd64.Reg { return t.cache.seatings.all[t.seating][guest&15] }

// reseat moves registers for another seating.
func (t *translator) reseat(number uint16) {
	if t.seating == number {
		return
	}
	from, to := &t.cache.seatings.all[t.seating], &t.cache.seatings.all[number]
	for guest, seat := range from {
		if seat != to[guest] && seat != atHome {
			t.Store(amd64.S64, home(uint8(guest)), seat)
		}
	}
	for guest, seat := range to {
		if seat != from[guest] && seat != atHome {
			t.Load(amd64.S64, seat, home(uint8(guest)))
		}
	}
	t.seating = number
	t.forget()
}

// seatingFor chooses one for some instructions. A register gets the seat of another that these use less, by so many times.
func (t *translator) seatingFor(insts []inst, less int) uint16 {
	var uses [16]int
	for i := range insts {
		if insts[i].Op == isa.CALL {
			return t.seating
		}
		for set := uint32(insts[i].reads) | uint32(insts[i].writes)<<16; set != 0; set &= set - 1 {
			n := bits.TrailingZeros32(set)
			uses[n&15] += 1 + n>>4 // what is written at home has to be waited for
		}
	}
	x := t.cache.seatings.all[t.seating]
	for {
		gain, in, out := less-1, -1, -1
		for a := range x {
			if x[a] != atHome || uses[a] <= gain {
				continue
			}
			for b, seat := range x {
				if seat != atHome && keepSeats>>b&1 == 0 && (usual[a] == atHome || usual[a] == seat) && uses[a]-uses[b] > gain {
					gain, in, out = uses[a]-uses[b], a, b
				}
			}
		}
		if in < 0 {
			return t.cache.seatings.number(x)
		}
		x[in], x[out] = x[out], atHome
	}
}
