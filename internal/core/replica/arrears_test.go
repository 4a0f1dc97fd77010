// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"testing"

	"tandem/internal/core/ft"
	"tandem/internal/machine"
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
	"tandem/internal/machine/machinetest"
)

// firmwareHost starts a PC whose firmware has these instructions at the reset vector.
func firmwareHost(t *testing.T, code ...byte) *host {
	t.Helper()
	rom := make([]byte, 4096)
	copy(rom[len(rom)-16:], code)
	cfg := machine.Config{Arch: core.AMD64, Harts: 1, RAM: machine.MinFirmwareRAM,
		Boot: machine.Boot{Mode: machine.BootBIOS, Segments: []machine.Segment{{Data: rom}, {}}}}
	m, err := machine.New(cfg, make([]byte, cfg.RAM))
	if err != nil {
		t.Fatal(err)
	}
	h := &host{t: t, m: m, now: 77 * ft.Second}
	h.p.start(m, h.now)
	h.tell()
	return h
}

// A busy guest that boots through firmware gets a pause in strides, and runs between any two of them.
func TestStridesOfBusyGuest(t *testing.T) {
	h := firmwareHost(t, 0xeb, 0xfe) // jmp $
	began := h.now
	h.now += 4500 * ft.Millisecond
	strides, lastStride := 0, event.Step(0)
	for range 200 {
		before := h.m.Time()
		h.tell()
		if jump := h.m.Time() - before; jump > stride/10 {
			if jump > stride || strides > 0 && h.m.Step()-lastStride < strideSteps {
				t.Fatalf("a jump of %d ticks came %d steps after the last", jump, h.m.Step()-lastStride)
			}
			strides, lastStride = strides+1, h.m.Step()
		}
		h.m.Run(h.m.Step() + minSteps)
		h.now += 500 * ft.Microsecond
	}
	if behind := h.now - began - ft.Time(h.m.Time())*nsPerTick; strides != 5 || behind > clockEvery {
		t.Errorf("after %d strides the guest is %d µs behind", strides, behind/ft.Microsecond)
	}
}

// An idle guest is woken for each stride at once. A pause beyond the limit is one jump.
func TestStridesOfIdleGuest(t *testing.T) {
	for pause, want := range map[ft.Time]int{ft.Second / 2: 1, 100 * ft.Second: 100, 3600 * ft.Second: 1} {
		h := firmwareHost(t, 0xf4) // hlt
		h.m.Run(10)
		h.now += pause
		entries := 0
		for ; entries == 0 || h.p.wakeAt(h.m) <= h.now; entries++ {
			if err := h.m.Apply(h.p.waited(h.m, h.now)); err != nil {
				t.Fatal(err)
			}
		}
		if got := ft.Time(h.m.Time()) * nsPerTick; entries != want || got != pause {
			t.Errorf("a pause of %d ns became one of %d ns, in %d entries", pause, got, entries)
		}
	}
}

// While a disk request is unanswered there is one stride and no more, or the guest's driver would time out.
func TestStridesWaitForDisk(t *testing.T) {
	cfg := machinetest.Config(t, 1)
	m, err := machine.New(cfg, make([]byte, cfg.RAM))
	if err != nil {
		t.Fatal(err)
	}
	h := &host{t: t, m: m, now: 77 * ft.Second}
	h.p.start(m, h.now)
	for len(m.PendingDisk()) == 0 {
		if h.now += ft.Millisecond; h.now > 78*ft.Second {
			t.Fatal("the guest has not used its disk")
		}
		h.tell()
		m.Run(m.Step() + minSteps)
		m.Outputs()
	}
	var a arrears
	now := m.Time() + 100*stride
	owed := a.withhold(m, now, true)
	if owed == 0 || !a.awaitsDisk(m) {
		t.Fatalf("after the first stride %d ticks are owed, and the next waits for the disk: %v", owed, a.awaitsDisk(m))
	}
	if err := m.Apply(event.Clock{Base: now - owed, Rate: h.p.rate, Limit: m.Step() + minSteps}); err != nil {
		t.Fatal(err)
	}
	if got := a.withhold(m, now, true); got != owed {
		t.Errorf("with an unanswered request, the arrears went from %d to %d", owed, got)
	}
	for _, q := range m.PendingDisk() {
		if err := m.Apply(event.DiskDone{Device: q.Device, ID: q.ID, Status: event.DiskIOError}); err != nil {
			t.Fatal(err)
		}
	}
	if got := a.withhold(m, now, true); got >= owed {
		t.Errorf("after the answer, the arrears went from %d to %d", owed, got)
	}
}
