// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/internal/machine/loader"
	"tandem/internal/machine/machinetest"
	"tandem/test/sim"
)

// hanging is a RISC-V guest that starts its watchdog with a timeout of half a second, and never feeds it.
func hanging(t *testing.T) machine.Config {
	return riscvGuest(t,
		0x001022b7, // lui t0, 0x102
		0x00100313, // li t1, 1
		0x0062ac23, // sw t1, 0x18(t0)
		0x10500073, // wfi
		0xffdff06f, // j .-4
	)
}

func riscvGuest(t *testing.T, words ...uint32) machine.Config {
	var program []byte
	for _, word := range words {
		program = binary.LittleEndian.AppendUint32(program, word)
	}
	boot, err := loader.Firmware(8<<20, program, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return machine.Config{Harts: 1, RAM: 8 << 20, Boot: boot, Devices: []machine.Device{
		machinetest.DiskSlot: {Kind: machine.DiskDevice, Capacity: machinetest.DiskSize},
		machinetest.NetSlot:  {Kind: machine.NetDevice, MAC: machinetest.MAC},
	}}
}

// A crash is reported and lasts through a failover. With the policy reset, a guest that crashes at every
// boot is reset ever more rarely, and only some of its crashes are reported.
func TestCrashes(t *testing.T) {
	p := newPair(t, 1, hanging(t))
	p.protected()
	p.await("the crash", 10*sim.Second, func() bool { return p.a.saw(report.Crashed, "its watchdog expired; it is not reset") })
	p.w.Run(6 * sim.Second)
	p.a.p.Kill()
	p.await("the failover", 10*sim.Second, func() bool { return p.b.state() == ft.Solo && p.b.saw(report.Crashed, "it is not reset") })
	if c := p.b.Crashes(); !c.Down || c.Count != 1 {
		t.Fatalf("after the failover: %+v", c)
	}

	p.b.SetResetOnCrash(true)
	p.w.Run(sim.Second)
	if p.b.Crashes().Down {
		t.Fatal("the guest is still down after its reset was due")
	}
	p.w.Run(3600 * sim.Second)
	// It waits 10, 20, 40, 80 and 160 s and then 300 s each time, and each boot lasts 5.5 s.
	if c := p.b.Crashes(); c.Count != 17 {
		t.Errorf("after an hour: %+v", c)
	}
	if p.b.saw(report.Rebooted, "") {
		t.Error("a reset after a crash was reported as a reboot")
	}
	var told []string
	for _, e := range p.b.events {
		if e.Kind == report.Crashed || e.Kind == report.Operated {
			_, rest, _ := strings.Cut(e.Text, "(")
			times, _, _ := strings.Cut(rest, " ")
			told = append(told, times)
		}
	}
	if want := []string{"", "2", "4", "8", "16"}; !slices.Equal(told, want) {
		t.Errorf("reported the crashes %q, want %q", told, want)
	}
}

// A guest that resets its machine at every boot is reported as rebooting, and then as being in a loop.
func TestRebootsAreReported(t *testing.T) {
	p := newPair(t, 1, riscvGuest(t,
		0x001002b7, // lui t0, 0x100
		0x00007337, // lui t1, 0x7
		0x77730313, // addi t1, t1, 0x777
		0x0062a023, // sw t1, 0(t0)
		0x0000006f, // j .
	))
	p.await("the loop", 10*sim.Second, func() bool { return p.a.saw(report.Rebooted, "") && p.a.saw(report.RebootLoop, "3 times") })
}

// An older machine has no watchdog.
func TestNoCrashInOlderMachine(t *testing.T) {
	cfg := hanging(t)
	cfg.Version = 12
	m, err := machine.New(cfg, make([]byte, cfg.RAM))
	if err != nil {
		t.Fatal(err)
	}
	if err := m.Apply(event.Clock{Rate: 1 << event.RateShift, Limit: 100}); err != nil {
		t.Fatal(err)
	}
	if stop := m.Run(100); stop == event.StopIdle {
		t.Error("the store to the watchdog's register did not fault")
	}
}
