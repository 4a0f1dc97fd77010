// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"
	"testing"

	"tandem/internal/core/ft"
	"tandem/internal/core/replay"
	"tandem/internal/core/replica/batching"
	"tandem/internal/core/world"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/internal/machine/machinetest"
)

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
func (deafOwner) hasReaders() bool                { return false }

// A busy guest's frames are collected on time even if no input arrives, because all its clients may be waiting.
// Any other guest keeps running.
func TestBusySliceEndsWithoutInput(t *testing.T) {
	cfg := machinetest.Config(t, 1, "-DWORK=100000000")
	datagram := make([]byte, 60)
	datagram[12], datagram[14], datagram[23] = 8, 0x45, 17 // UDP over IPv4
	for _, loaded := range []bool{false, true} {
		m, err := machine.New(cfg, make([]byte, cfg.RAM))
		if err != nil {
			t.Fatal(err)
		}
		w := World{Clock: stepClock{m: m}, Quiet: func(bool) bool { return true }}
		r := &replaying{live: newLive(newReplica(DefaultConfig(), w), deafOwner{})}
		r.m, r.nextHash, r.cfg.FT.VM = m, ft.Never, [16]byte{1}
		if r.side, err = ft.NewPrimary(0, r.cfg.FT, 1, 0, 0, 0); err != nil {
			t.Fatal(err)
		}
		r.Recorder, r.engine = replay.NewRecorder(m, 0, 0, r.append), r
		r.pace.start(m, r.now)
		var longest ft.Time
		for r.now < 30*ft.Millisecond {
			r.record(r.pace.tick(m, r.now))
			if loaded {
				r.batches.Received(r.now, event.Frames{Frames: slices.Repeat([]event.Frame{{Data: datagram}}, 20)})
			}
			began := r.now
			r.run(ft.Never)
			if began > 20*ft.Millisecond { // a load is noticed after a while
				longest = max(longest, r.now-began)
			}
		}
		if longest < batching.CollectEvery || (longest < 2*batching.CollectEvery) != loaded {
			t.Errorf("loaded is %v, and the guest ran for up to %d ns at a time", loaded, longest)
		}
	}
}
