// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"testing"

	"tandem/ft"
	"tandem/machine"
	"tandem/machine/event"
	"tandem/machine/machinetest"
	"tandem/replay"
	"tandem/world"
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

// stepClock is the clock of a host that takes 10 ns for each step of a machine.
type stepClock struct {
	world.Clock
	m *machine.Machine
}

func (c stepClock) Now() world.Time { return 10 * world.Time(c.m.Step()) }

// deafOwner drops what a machine does.
type deafOwner struct{}

func (deafOwner) logged(event.Entry)              {}
func (deafOwner) emitted(event.Output, event.Seq) {}

// A busy guest's frames are collected on time even if no input arrives, because all its clients may be waiting.
// Any other guest keeps running.
func TestBusySliceEndsWithoutInput(t *testing.T) {
	cfg := machinetest.Config(t, 1, "-DWORK=100000000")
	for _, loaded := range []bool{false, true} {
		m, err := machine.New(cfg, make([]byte, cfg.RAM))
		if err != nil {
			t.Fatal(err)
		}
		w := World{Clock: stepClock{m: m}, Quiet: func(bool) bool { return true }}
		r := newLive(newReplica(DefaultConfig(), w), deafOwner{})
		r.m, r.nextHash, r.cfg.FT.VM = m, ft.Never, [16]byte{1}
		if r.side, err = ft.NewPrimary(0, r.cfg.FT, 1, 0, 0, 0); err != nil {
			t.Fatal(err)
		}
		r.rec = replay.NewRecorder(m, 0, 0, r.append)
		r.pace.start(m, r.now)
		var longest ft.Time
		for range 200 {
			r.record(r.pace.tick(m, r.now))
			r.backlog.loaded = loaded
			r.backlog.received(r.now, requests(20))
			began := r.now
			r.runSlice(ft.Never)
			longest = max(longest, r.now-began)
		}
		if longest < leastBusyTime || (longest < quietTime/2) != loaded {
			t.Errorf("loaded is %v, and the guest ran for up to %d ns at a time", loaded, longest)
		}
	}
}
