// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"io"
	"testing"

	"tandem/client"
)

// A PC that commit 786ef25 recorded, of machine version 7, goes on in every bit. The guest is
// that of machinetest, with two processors, and adds all that CPUID answers to its hash:
//
//	tandem run --kernel GUEST --cpus 2 --memory 2M --disk FILE --record version7.log
func TestVersion7(t *testing.T) {
	for _, name := range []string{engineInterpreter, defaultEngine()} {
		flags := engineFlags{given: client.Spec{Engine: name, CodeCache: 16 << 20}}
		e, err := flags.open()
		if err != nil {
			t.Fatal(err)
		}
		s, err := replayFile("testdata/version7.log", e, io.Discard, 0)
		if err != nil || s.entries != 1115 || s.steps != 1751496 || s.hashes == 0 {
			t.Errorf("%s: %+v, %v", name, s, err)
		}
		if err := e.close(io.Discard); err != nil {
			t.Error(err)
		}
	}
}
