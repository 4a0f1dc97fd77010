// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"testing"

	"tandem/client"
	"tandem/internal/cli/assemble"
	"tandem/internal/cluster/vmspec"
)

// --list-code takes an address as kallsyms and debuggers print it, and refuses anything else.
func TestListAddress(t *testing.T) {
	jit := client.Spec{Engine: engineJIT}
	for _, text := range []string{"ffffffff8100abc0", "0xffffffff8100abc0", "0XFFFFFFFF8100ABC0"} {
		if va, err := (&engineFlags{Settings: assemble.Settings{Spec: vmspec.Parse(jit)}, listCode: text}).listAddress(); err != nil || *va != 0xffffffff8100abc0 {
			t.Errorf("%s: %v, %v", text, va, err)
		}
	}
	for _, flags := range []engineFlags{
		{Settings: assemble.Settings{Spec: vmspec.Parse(jit)}, listCode: "vfs_read"}, {Settings: assemble.Settings{Spec: vmspec.Parse(jit)}, listCode: "0x"},
		{Settings: assemble.Settings{Spec: vmspec.Parse(jit)}, listCode: "1ffffffff8100abc0"}, {Settings: assemble.Settings{Spec: vmspec.Parse(client.Spec{Engine: engineInterpreter})}, listCode: "1000"},
	} {
		if _, err := flags.listAddress(); err == nil {
			t.Errorf("--engine %s --list-code %s was accepted", flags.Spec.Engine, flags.listCode)
		}
	}
}
