// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"io"
	"testing"

	"tandem/client"
	"tandem/internal/host/snapshot"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// What commit df7a360 made, the last program that knew machine version 6 alone, goes on in
// every bit: a recording replays with equal hashes on both engines, and the machine of a
// snapshot gets as far, and to the same state, as there. The guest is that of machinetest:
//
//	tandem run --firmware GUEST --memory 2M --disk FILE --network none --record version6.log
//	tandem replica primary --firmware GUEST --memory 2M --network none …; tandem replica ctl … snapshot
func TestVersion6(t *testing.T) {
	for _, name := range []string{engineInterpreter, defaultEngine()} {
		flags := engineFlags{given: client.Spec{Engine: name, CodeCache: 16 << 20}}
		e, err := flags.open()
		if err != nil {
			t.Fatal(err)
		}
		s, err := replayFile("testdata/version6.log", e, io.Discard, 0)
		if err != nil || s.entries != 536 || s.steps != 1396166 || s.hashes == 0 {
			t.Errorf("%s: %+v, %v", name, s, err)
		}
		if err := e.close(io.Discard); err != nil {
			t.Error(err)
		}
	}
	in, err := snapshot.Open("testdata/version6")
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	m, err := machine.Restore(in, func(size uint64) ([]byte, error) { return make([]byte, size), nil })
	if err != nil {
		t.Fatal(err)
	}
	if got, want := m.HashAll(), uint64(0x3ae2ecf342ca52); m.Config().Version != 6 || got != want {
		t.Errorf("a machine of version %d with hash %#x, want %#x", m.Config().Version, got, want)
	}
	const end event.Step = 1_269_886
	for m.Step() < end {
		base := m.Time()
		if due, ok := m.NextTimer(); ok {
			base = max(base, due)
		}
		if err := m.Apply(event.Clock{Base: base, Rate: 1 << 28, Limit: end}); err != nil {
			t.Fatal(err)
		}
		m.Run(end)
		m.Outputs()
	}
	if got, want := m.HashAll(), uint64(0x659e3f7e91c0770a); got != want {
		t.Errorf("later its hash is %#x, want %#x", got, want)
	}
}
