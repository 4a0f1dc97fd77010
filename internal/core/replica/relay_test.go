// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"fmt"
	"testing"

	"tandem/internal/core/world"
	"tandem/internal/machine/event"
	"tandem/internal/machine/machinetest"
	"tandem/test/sim"
)

// A handover on a bridge gives the guest each frame once, whether one host or both receive it, and sends each of its own once.
// That holds too if the backup dies meanwhile. Frames that a client repeats stay as many.
func TestHandoverLosesNoFrame(t *testing.T) {
	if *checkpoints {
		t.Skip("the log of checkpoints has no frames")
	}
	for _, dies := range []bool{false, true} {
		eachSeed(t, machinetest.Config(t, 1), func(p *pair) {
			p.sinks[p.b] = func(e event.Entry) { p.log = append(p.log, e) }
			p.vm.LAN.Answer = func([]byte) []byte { return nil }
			p.protected()
			p.progress(3)
			p.b.site.Slow = 8 * ms
			owed := map[string]int{}
			send := func(deliver func(event.Frame), to byte, text string) {
				f := event.Frame{Data: fmt.Appendf(nil, "%c\x07\x07\x07\x07\x07client\x88\xb6%-20s", to, text)}
				owed[string(f.Data)]++
				deliver(f)
			}
			for n := range 50 { // for longer than the relay lasts
				if n == 5 {
					p.ask(p.a, p.a.Switch)
				}
				if n == 5 && dies {
					p.b.p.PullPlug()
				}
				send(p.vm.LAN.Deliver, 2, fmt.Sprint("unicast ", n))
				send(p.vm.LAN.Flood, 1, "the same multicast")
				p.w.Run(8 * ms)
			}
			p.w.Run(sim.Second)
			if p.a.p.Gone() == dies {
				p.t.Fatalf("the wrong copy goes on\n%s", p.describe())
			}
			p.gotAll(owed)
			sent := map[string]bool{}
			for _, f := range p.vm.LAN.Sent {
				if f[12] == 0x88 && sent[string(f)] {
					p.t.Errorf("the frame %x has left twice", f)
				}
				sent[string(f)] = true
			}
			p.check()
		}, func(p *pair) { p.sinks = map[*copyOf]func(event.Entry){} })
	}
}

// A VM is handed over again before the LAN has learned of the first handover. Its frames then pass through both former hosts.
func TestTwoHandoversLoseNoFrame(t *testing.T) {
	if *checkpoints {
		t.Skip("the log of checkpoints has no frames")
	}
	eachSeed(t, machinetest.Config(t, 1), func(p *pair) {
		p.vm.LAN.Answer = func([]byte) []byte { return nil }
		c, note := p.third(), func(e event.Entry) { p.log = append(p.log, e) }
		p.sinks[p.b], p.sinks[c] = note, note
		p.vm.Bridge(machinetest.NetSlot) // for the later primaries, so that the LAN never learns
		owed := map[string]int{}
		for n := range 40 {
			f := event.Frame{Data: fmt.Appendf(nil, "\x02\x07\x07\x07\x07\x07client\x88\xb6%20d", n)}
			owed[string(f.Data)]++
			p.w.After(8*ms*world.Time(n), func() { p.vm.LAN.Deliver(f) })
		}
		p.ask(p.a, p.a.Switch)
		p.await("the first handover", sim.Second, func() bool { return p.b.protectedBy() == 1 })
		p.ask(p.b, p.b.Switch)
		p.goesOn(c)
		p.w.Run(sim.Second / 2)
		p.gotAll(owed)
	}, func(p *pair) { p.sinks = map[*copyOf]func(event.Entry){} })
}

// gotAll checks that the log has each frame as often as it was sent.
func (p *pair) gotAll(owed map[string]int) {
	for _, e := range p.log {
		list, _ := e.Input.(event.Frames)
		for _, f := range list.Frames {
			owed[string(f.Data)]--
		}
	}
	for text, n := range owed {
		if n != 0 {
			p.t.Errorf("the guest is owed %d of %q", n, text)
		}
	}
}
