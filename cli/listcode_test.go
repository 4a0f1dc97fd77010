// SPDX-License-Identifier: Apache-2.0

package cli

import "testing"

// --list-code takes an address as kallsyms and debuggers print it, and refuses anything else.
func TestListAddress(t *testing.T) {
	for _, text := range []string{"ffffffff8100abc0", "0xffffffff8100abc0", "0XFFFFFFFF8100ABC0"} {
		if va, err := (&engineFlags{engine: engineJIT, listCode: text}).listAddress(); err != nil || *va != 0xffffffff8100abc0 {
			t.Errorf("%s: %v, %v", text, va, err)
		}
	}
	for _, flags := range []engineFlags{
		{engine: engineJIT, listCode: "vfs_read"}, {engine: engineJIT, listCode: "0x"},
		{engine: engineJIT, listCode: "1ffffffff8100abc0"}, {engine: engineInterpreter, listCode: "1000"},
	} {
		if _, err := flags.listAddress(); err == nil {
			t.Errorf("--engine %s --list-code %s was accepted", flags.engine, flags.listCode)
		}
	}
}
