// SPDX-License-Identifier: Apache-2.0

package direct

import (
	"tandem/machine/jit/amd64"
	"tandem/machine/x86/isa"
)

// temps is what t0 and t1 hold, from one instruction to the next. Nothing is known of them at a label.
type temps struct {
	holds   [2]holding
	busy    [2]bool // the instruction at hand needs it
	last    int     // the one that was used last
	lent    bool    // the x87 unit is, for sure
	onStack uint16  // the guest's registers that are near the stack pointer
}

// holding has sets of the guest's registers.
type holding struct {
	value    uint16 // that of a register at home
	distance uint16 // that of a zone which these are in, or near
	page     bool   // the host's address of the page of code
}

var tempRegs = [2]amd64.Reg{t0, t1}

func tempIndex(r amd64.Reg) int { return int(r>>3) & 1 }

func isTemp(r amd64.Reg) bool { return r == t0 || r == t1 }

func (t *temps) forget() { *t = temps{onStack: 1 << isa.RSP} }

// clobber is for a temp that is about to be overwritten.
func (t *temps) clobber(r amd64.Reg) amd64.Reg {
	t.holds[tempIndex(r)] = holding{}
	return r
}

// use keeps a temp for the instruction at hand.
func (t *temps) use(i int) amd64.Reg {
	t.busy[i], t.last = true, i
	return tempRegs[i]
}

// release is for an instruction that no longer needs any.
func (t *temps) release() { t.busy = [2]bool{} }

func (t *temps) allBusy() bool { return t.busy[0] && t.busy[1] }

// take returns a temp that is to hold something else: that which is missed later.
func (t *translator) take(h holding) amd64.Reg {
	i := 1 - t.last
	if t.busy[i] || !t.busy[t.last] && t.wanted(t.holds[t.last]) > t.wanted(t.holds[i]) {
		i = t.last
	}
	if t.busy[i] {
		panic("direct: an instruction needs three temps")
	}
	t.holds[i] = h
	return t.use(i)
}

// wanted is how many instructions on something is, if it is soon.
func (t *translator) wanted(h holding) int {
	const soon = 24
	for n := range min(soon, len(t.insts)-t.now) {
		in := &t.insts[t.now+n]
		if h == (holding{}) || n > 0 && in.labelled {
			break
		}
		if in.reads&h.value != 0 || in.Flags&isa.Mem != 0 && in.Index == isa.None && (h.distance>>in.Base&1 != 0 || h.page && in.Base == isa.RIP) {
			return n
		}
		h.value, h.distance = h.value&^in.writes, h.distance&^in.writes
	}
	return soon
}

// holder returns the temp that holds something. If none does, it is the caller's to load.
func (t *translator) holder(h holding) (r amd64.Reg, holds bool) {
	for i := range t.holds {
		if has := &t.holds[i]; has.value&h.value|has.distance&h.distance != 0 || has.page && h.page {
			return t.use(i), true
		}
	}
	return t.take(h), false
}

// read returns the host's register that has one of the guest.
func (t *translator) read(guest uint8) amd64.Reg {
	if r := t.seat(guest); r != atHome {
		return r
	}
	r, holds := t.holder(holding{value: 1 << guest})
	if !holds {
		t.Load(amd64.S64, r, home(guest))
	}
	return r
}

// readTo puts it into a temp.
func (t *translator) readTo(temp amd64.Reg, guest uint8) {
	if r := t.seat(guest); r != atHome {
		t.Mov(amd64.S64, t.clobber(temp), r)
	} else {
		t.Load(amd64.S64, t.clobber(temp), home(guest))
	}
}

// result returns the host's register in which to compute one of the guest, by the last instruction that needs the temps.
func (t *translator) result(guest uint8) amd64.Reg {
	if r := t.seat(guest); r != atHome {
		return r
	}
	if t.allBusy() {
		t.busy[1-t.last] = false // the last one may be for another result
	}
	return t.take(holding{})
}

// write gives a register of the guest the value of one of the host.
func (t *translator) write(guest uint8, from amd64.Reg) {
	switch r := t.seat(guest); r {
	case from:
	case atHome:
		t.Store(amd64.S64, home(guest), from)
		if t.outdate(guest); isTemp(from) {
			t.holds[tempIndex(from)].value |= 1 << guest
		}
	default:
		t.Mov(amd64.S64, r, from)
	}
}

// outdate is for a register that has changed at home.
func (t *temps) outdate(guest uint8) {
	t.holds[0].value &^= 1 << guest
	t.holds[1].value &^= 1 << guest
}

// passed notes near what the registers are that an instruction has written: those of another set, or nothing that is known.
func (t *temps) passed(written, near uint16) {
	for _, set := range [...]*uint16{&t.holds[0].distance, &t.holds[1].distance, &t.onStack} {
		if *set&near != 0 {
			*set |= written
		} else {
			*set &^= written
		}
	}
}
