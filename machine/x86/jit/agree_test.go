// SPDX-License-Identifier: Apache-2.0

package jit

import (
	"testing"

	"tandem/host/codemem"
	"tandem/machine/jit/native"
	"tandem/machine/x86/isa"
)

// An AMD host's x87 unit does what the interpreter's does, in all instructions that may be copied. One that does not is found out.
func TestAgrees(t *testing.T) {
	if len(native.Lacks()) > 0 {
		t.Skip("nothing is translated on this host")
	}
	code, err := codemem.New(1 << 20)
	if err != nil {
		t.Fatal(err)
	}
	defer code.Close()
	tr := &NewCache(code.RW, code.RX(), Layout{X87: true}).tr
	tr.origin = 512 << 10
	amd := native.AMD()
	for _, op := range isa.X87.Ops() {
		if systems[op].with == ofX87 && !tr.agrees(op) {
			if t.Logf("%v is the interpreter's on this host", op); amd {
				t.Fail()
			}
		}
	}
	if tr.tryAll(isa.FSIN) {
		t.Error("a sine of other bits was not noticed")
	}
}
