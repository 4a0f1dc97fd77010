// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"testing"

	"tandem/registry"
)

// --list-code takes an address as kallsyms and debuggers print it, and refuses anything else.
func TestListAddress(t *testing.T) {
	jit := registry.Spec{Engine: engineJIT}
	for _, text := range []string{"ffffffff8100abc0", "0xffffffff8100abc0", "0XFFFFFFFF8100ABC0"} {
		if va, err := (&engineFlags{spec: jit, listCode: text}).listAddress(); err != nil || *va != 0xffffffff8100abc0 {
			t.Errorf("%s: %v, %v", text, va, err)
		}
	}
	for _, flags := range []engineFlags{
		{spec: jit, listCode: "vfs_read"}, {spec: jit, listCode: "0x"},
		{spec: jit, listCode: "1ffffffff8100abc0"}, {spec: registry.Spec{Engine: engineInterpreter}, listCode: "1000"},
	} {
		if _, err := flags.listAddress(); err == nil {
			t.Errorf("--engine %s --list-code %s was accepted", flags.spec.Engine, flags.listCode)
		}
	}
}
