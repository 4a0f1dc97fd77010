// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"bytes"
	"slices"
	"testing"

	"tandem/internal/machine"
	"tandem/internal/machine/catalog"
	"tandem/internal/machine/core"
	"tandem/internal/machine/loader"
	"tandem/internal/machine/machinetest"
	"tandem/internal/machine/x86/flash"
	"tandem/test/sim"
)

// flashWriter is a machine whose firmware programs one byte of the flash after another to zero.
func flashWriter(t *testing.T) machine.Config {
	code := make([]byte, 4096)
	copy(code, slices.Concat(
		[]byte{0x2e, 0x66, 0x0f, 0x01, 0x16, 0x80, 0xf0},    // lgdt cs:[0xf080]
		[]byte{0x0f, 0x20, 0xc0, 0x0c, 1, 0x0f, 0x22, 0xc0}, // enter protected mode
		[]byte{0xb8, 8, 0, 0x8e, 0xd8},                      // load ds with a flat segment
		[]byte{0x66, 0xbb, 0, 0, 0xc0, 0xff},                // mov ebx, flash.Base
		[]byte{0x67, 0xc6, 0x03, 0x10, 0x67, 0xc6, 0x03, 0}, // program the byte at ebx
		[]byte{0x66, 0x43},                                  // inc ebx
		[]byte{0xb9, 0, 0x40, 0xe2, 0xfe},                   // delay
		[]byte{0xeb, 0xef},                                  // program the next byte
	))
	copy(code[0x80:], []byte{15, 0, 0x90, 0xf0, 0xff, 0xff})      // the GDT's limit and address
	copy(code[0x98:], []byte{0xff, 0xff, 0, 0, 0, 0x93, 0xcf, 0}) // the flat segment
	copy(code[0xff0:], []byte{0xe9, 0x0d, 0xf0})                  // the reset vector jumps to the start
	boot, err := loader.UEFI(code, flash.Erased())
	if err != nil {
		t.Fatal(err)
	}
	cfg := machinetest.On(t, core.AMD64, 1)
	cfg.RAM, cfg.Boot = catalog.MinFirmwareRAM, boot
	return cfg
}

func programmed(content []byte) int { return bytes.Count(content, []byte{0}) }

// The primary stores no UEFI variables that its backup can't reach, and a backup stores none until it is live.
func TestVariablesFollowOutputRule(t *testing.T) {
	eachSeed(t, flashWriter(t), func(p *pair) {
		p.protected()
		before := programmed(p.a.variables)
		p.await("stored variables", sim.Second, func() bool { return programmed(p.a.variables) > before })
		p.link.Cut(false, true)
		atCut := programmed(p.a.Machine().Variables())
		p.w.Run(30 * ms)
		if written, stored := programmed(p.a.Machine().Variables()), programmed(p.a.variables); written == atCut || stored > atCut {
			p.t.Errorf("%d bytes were written when the link was cut; now %d are written and %d are stored", atCut, written, stored)
		}
		if p.b.variables != nil {
			p.t.Error("the backup has stored variables")
		}
		p.a.p.PullPlug()
		p.await("the survivor's variables", 10*sim.Second, func() bool { return p.b.variables != nil })
		if programmed(p.b.variables) < programmed(p.a.variables) {
			p.t.Error("the survivor has stored older variables than the lost primary")
		}
	})
}
