// SPDX-License-Identifier: Apache-2.0

package kvm

import (
	"encoding/binary"
	"slices"
	"testing"

	"tandem/machine/x86/cpumodel"
)

// An ioctl's number holds the size of its argument.
func TestStructuresHaveTheKernelsSizes(t *testing.T) {
	var s vcpuState
	for r, argument := range map[request]any{
		getRegs: s.regs, setSregs: s.sregs, getEvents: s.events, getDebugRegs: s.debug, getXCRs: s.xcrs, getXSave: s.xsave,
		getLAPIC: s.lapic, getMPState: s.mpState, setClock: clock{}, setMemory: memorySlot{}, signalMSI: message{}, enableCapability: capability{},
	} {
		if got, want := binary.Size(argument), int(r.number>>16&0x3fff); got != want {
			t.Errorf("%s: %d bytes, want %d", r.name, got, want)
		}
	}
	if len(s.bytes()) != 7216 {
		t.Errorf("the state of a vCPU has %d bytes, but its layout is a format of machine version 14", len(s.bytes()))
	}
}

func TestHostileStateIsRefused(t *testing.T) {
	s := vcpuState{msrs: listOf(savedMSRs(cpumodel.Model{})...)}
	other, more := s, s
	other.msrs.entries[3].index = 0xc001_0117
	more.msrs.count = 1 << 20
	for name, saved := range map[string][]byte{"short": slices.Clone(s.bytes()[1:]), "another MSR": other.bytes(), "more MSRs": more.bytes()} {
		if want := s.msrs; s.load(saved) == nil || s.msrs != want {
			t.Errorf("%s: it is accepted, or has changed the list of MSRs", name)
		}
	}
	valid := s
	valid.regs.rip = 7
	if err := s.load(valid.bytes()); err != nil || s.regs.rip != 7 {
		t.Errorf("a valid state: %v", err)
	}
}
