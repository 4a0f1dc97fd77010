// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"tandem/internal/host/process"
	"tandem/internal/machine"
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
	"tandem/internal/machine/mem"
	"tandem/internal/machine/x86/isa"
)

// A wrong result may depend on all that the engine has cached since power-on. So each probe of the search below
// replays the recording from its start, with the same slices as the run that failed. Only the interpreter starts
// from a snapshot.

// explain searches between two steps, at the first of which the engines are equal, for a step after which they
// differ. It describes the difference, and the instructions and translations that led there.
func explain(t *testing.T, rec wholeRecording, s engineSettings, equal, differs event.Step) string {
	search := &differenceSearch{t: t, rec: rec, settings: s}
	search.saveAt(equal)
	probe := differs - min(differs-equal-1, s.Stride) // mostly the last comparison was still equal
	for ; differs-equal > 1; probe = equal + (differs-equal)/2 {
		if search.differenceAt(probe, nil) == "" {
			equal = probe
		} else {
			differs = probe
		}
		t.Logf("the difference arises between steps %d and %d", equal, differs)
	}
	// The engine interprets the steps that are too few for a translation, so the first difference shows at the end of one.
	const longestTrace = 128
	trail, addresses := search.trail(differs, longestTrace)
	var listings []string
	last := addresses[len(addresses)-1]
	difference := search.differenceAt(differs, func(m *machine.Machine) {
		m.ListCode(last, func(listing string) { listings = append(listings, listing) })
	})
	return fmt.Sprintf("the engines are equal at step %d, and differ at step %d:\n%s\nthe interpreter's last instructions:\n%s\n"+
		"the newest translations that contain the last one:\n%s", equal, differs, difference, trail, strings.Join(listings[max(0, len(listings)-4):], ""))
}

// differenceSearch repeats a run that has failed.
type differenceSearch struct {
	t        *testing.T
	rec      wholeRecording
	settings engineSettings

	snapshot bytes.Buffer // of a step at which the engines were equal
	applied  event.Seq    // the last entry in it
}

func (d *differenceSearch) saveAt(step event.Step) {
	m := d.settings.start(d.t, d.rec.config)
	defer m.close()
	p := d.rec.play(d.t, m, 0, 0)
	d.playTo(p, m.Machine, step)
	if err := m.Save(&d.snapshot); err != nil {
		d.t.Fatal(err)
	}
	d.applied = p.applied
}

// playTo replays up to a step, or until the machine leaves the recording.
func (d *differenceSearch) playTo(p *player, m *machine.Machine, step event.Step) {
	for m.Step() < step {
		if more, err := p.advance(min(d.settings.Stride, step-m.Step())); !more || err != nil {
			return
		}
	}
}

// interpretTo returns the interpreter's machine at a step, and its player.
func (d *differenceSearch) interpretTo(step event.Step) (*machine.Machine, *player) {
	m, err := machine.Restore(bytes.NewReader(d.snapshot.Bytes()), func(size uint64) ([]byte, error) { return make([]byte, size), nil })
	if err == nil {
		err = process.Compute(m)
	}
	if err != nil {
		d.t.Fatal(err)
	}
	p := d.rec.play(d.t, m, d.applied, m.LastOutput())
	d.playTo(p, m, step)
	return m, p
}

// differenceAt describes how the engines differ at a step, or returns "". prepare may be nil.
func (d *differenceSearch) differenceAt(step event.Step, prepare func(*machine.Machine)) string {
	jit := d.settings.start(d.t, d.rec.config)
	defer jit.close()
	if prepare != nil {
		prepare(jit.Machine)
	}
	d.playTo(d.rec.play(d.t, jit, 0, 0), jit.Machine, step)
	oracle, _ := d.interpretTo(step)
	text := differingRegisters(jit.Machine, oracle) + differingMemory(jit.Machine, oracle)
	if text == "" && jit.HashState() != oracle.HashState() {
		return fmt.Sprintf("  a device, a hidden register or the set of written pages: %s; the interpreter: %s\n", jit.Describe(), oracle.Describe())
	}
	return text
}

// trail disassembles the last steps before a step, and returns their addresses too.
func (d *differenceSearch) trail(step, steps event.Step) (text string, addresses []uint64) {
	m, p := d.interpretTo(step - min(step, steps))
	for m.Step() < step {
		before := m.Step()
		n, _ := m.Next()
		c, code := m.Processors()[n], make([]byte, isa.MaxLen)
		for i := range code {
			if pa, ok := c.Physical(c.PC() + uint64(i)); ok {
				m.Memory(pa, code[i:i+1])
			}
		}
		instruction, _ := isa.Disassemble(code, modeOf(c), c.PC())
		text += fmt.Sprintf("  step %d, vCPU %d, %s: %x  %s\n", before, n, c.Doing(), c.PC(), instruction)
		addresses = append(addresses, c.PC())
		if d.playTo(p, m, before+1); m.Step() == before {
			break
		}
	}
	return text, addresses
}

func modeOf(c core.Debugged) isa.Mode {
	if x86, ok := c.(interface{ Mode() isa.Mode }); ok {
		return x86.Mode()
	}
	return isa.Bits64
}

func differingRegisters(jit, oracle *machine.Machine) (text string) {
	names := strings.Fields(`rip eflags rax rcx rdx rbx rsp rbp rsi rdi r8 r9 r10 r11 r12 r13 r14 r15 es cs ss ds fs gs
		fs_base gs_base k_gs_base cr0 cr2 cr3 cr4 efer mxcsr fctrl fstat ftag`)
	for i := range 16 {
		names = append(names, fmt.Sprint("xmm", i), fmt.Sprint("ymm", i, "h"), fmt.Sprint("st", i))
	}
	for n, c := range jit.Processors() {
		for _, name := range names {
			got, _ := c.Register(name)
			want, _ := oracle.Processors()[n].Register(name)
			if !bytes.Equal(got, want) {
				slices.Reverse(got)
				slices.Reverse(want)
				text += fmt.Sprintf("  vCPU %d, %s: %x, the interpreter has %x\n", n, name, got, want)
			}
		}
	}
	return text
}

// differingMemory describes the first differing bytes of the first few pages.
func differingMemory(jit, oracle *machine.Machine) (text string) {
	pages := differingPages(jit, oracle)
	for _, p := range pages[:min(len(pages), 8)] {
		var got, want [mem.PageSize]byte
		copy(got[:], jit.Page(p))
		copy(want[:], oracle.Page(p))
		at := 0
		for got[at] == want[at] {
			at++
		}
		at &^= 15
		text += fmt.Sprintf("  RAM at %#x: % x, the interpreter has % x\n", int(p)*mem.PageSize+at, got[at:at+16], want[at:at+16])
	}
	return text
}
