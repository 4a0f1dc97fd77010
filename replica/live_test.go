// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"testing"

	"tandem/ft"
	"tandem/machine"
	"tandem/machine/event"
	"tandem/machine/machinetest"
	"tandem/replay"
)

// A guest with many outputs or under load is hashed less often, for as long as that lasts.
func TestManyOutputsMakeHashesRarer(t *testing.T) {
	cfg := machinetest.Config(t, 1)
	m, err := machine.New(cfg, make([]byte, cfg.RAM))
	if err != nil {
		t.Fatal(err)
	}
	r, last := &live{Replica: &Replica{cfg: DefaultConfig(), m: m}}, event.OutputID(0)
	for _, c := range []struct {
		outputs event.OutputID
		loaded  bool
		wait    ft.Time
	}{
		{manyOutputs - 1, false, 100 * ft.Millisecond}, {manyOutputs, false, 500 * ft.Millisecond},
		{1, true, 500 * ft.Millisecond}, {1, false, 100 * ft.Millisecond},
	} {
		last += c.outputs
		r.backlog.loaded = c.loaded
		r.rec, r.now = replay.NewRecorder(m, 0, last, func(event.Entry) {}), r.nextHash
		if r.recordHash(); r.nextHash-r.now != c.wait {
			t.Errorf("after %d outputs the next hash is due in %d ns, want %d", c.outputs, r.nextHash-r.now, c.wait)
		}
	}
}
