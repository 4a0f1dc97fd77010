// SPDX-License-Identifier: Apache-2.0

package vopr

import (
	"encoding/binary"
	"slices"
	"tandem/internal/core/vswitch"
	"tandem/internal/core/world"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/test/sim"
)

// In a bridged run the guest has further cards on bridges, where it answers numbered frames. After each round of faults
// the VM is moved, among the faults that a handover must hide. Each frame must get one answer, unless there was a failover.

// EchoCards is the number of those cards. The guest must be compiled with as many ECHO_CARDS.
const EchoCards = 2

// Bridged are the marks that enough bridged runs must reach.
var Bridged = []string{movedOnce, movedTwice, stayed}

const (
	movedOnce  = "a handover lost no frame"
	movedTwice = "two handovers in a row lost no frame"
	stayed     = "a move that left the primary lost no frame"
)

const (
	firstEchoSlot = 3
	echoLen       = 64
	numberAt      = echoLen - 5
)

var echoVLANs = []uint16{0, 5, 4094}

func echoMAC(card int) vswitch.MAC { return vswitch.MAC{2, 0xe, 0, 0, 0, byte(card)} }

// bridge adds the cards, before any VM boots.
func (c *cluster) bridge() {
	for card := range EchoCards {
		c.guest.Devices = append(slices.Clone(c.guest.Devices), machine.Device{Kind: machine.NetDevice, MAC: echoMAC(card)})
		for _, v := range c.vms {
			b := v.Bridge(event.DeviceID(firstEchoSlot + card))
			b.Receive, b.Learning = v.stream.receive, c.upTo(50*ms>>c.chance().IntN(8))
			v.stream.bridges = v.Bridges
		}
	}
}

// stream numbers the frames for one VM's cards, and counts the answers to each.
type stream struct {
	bridges []*sim.Bridge
	answers []int
}

func (s *stream) send(card int, vlan uint16, to vswitch.MAC) {
	f := make([]byte, echoLen)
	copy(f, vswitch.OnVLAN(append(to[:], 2, 0xc, 0xe, 0, 0, 0, 0x88, 0xb6), vlan).Data)
	binary.LittleEndian.PutUint32(f[numberAt:], uint32(len(s.answers)))
	f[echoLen-1], s.answers = '?', append(s.answers, 0)
	s.bridges[card].Send(f)
}

func (s *stream) receive(f []byte) {
	if len(f) == echoLen && f[echoLen-1] == '?' {
		s.answers[binary.LittleEndian.Uint32(f[numberAt:])]++
	}
}

// flow sends for a while. Some clients send few unicasts, so that the old host seems quiet.
func (c *cluster) flow(s *stream, during world.Time) {
	unicasts := 2 << c.chance().IntN(7)
	for at := world.Time(0); at < during; at += c.upTo(12 * ms) {
		card, to := c.chance().IntN(EchoCards), vswitch.Broadcast
		if c.one(unicasts) {
			to = echoMAC(card)
		}
		c.w.After(at, func() { s.send(card, echoVLANs[c.chance().IntN(len(echoVLANs))], to) })
	}
}

// hindrances make a handover slow or make it fail, and leave the primary alive.
var hindrances = []func(c *cluster, v *vm){
	func(*cluster, *vm) {},
	func(c *cluster, _ *vm) { c.net.Late, c.net.LateBy = 10, c.plan.timeout/4 },
	func(c *cluster, _ *vm) { c.anyHost().slow = 8 },
	func(c *cluster, _ *vm) {
		for _, h := range c.hosts {
			h.lazy = c.upTo(200 * ms)
			c.changed(h)
		}
	},
	func(c *cluster, v *vm) {
		v.Storage.Down = true // so the new primary's fence has to wait
		c.w.After(c.upTo(400*ms), func() { v.Storage.Down = false })
	},
	func(c *cluster, v *vm) {
		if k := v.copies[c.chance().IntN(len(v.copies))]; k != v.primary() {
			c.powerOff(k.host)
		}
	},
}

// moveUnderFrames moves a VM of a cluster at rest: to a backup, to a further host, or twice in a row.
func (c *cluster) moveUnderFrames(v *vm) {
	s, from := &v.stream, v.primary()
	for card := range EchoCards { // a guest that has just booted is not known yet
		for _, vlan := range echoVLANs {
			s.send(card, vlan, vswitch.Broadcast)
		}
	}
	c.w.Run(400 * ms)
	if from != v.primary() {
		return
	}
	first, handovers, losses := len(s.answers), v.handovers, v.losses
	const during = 800 * ms
	c.flow(s, during)
	c.w.Run(c.upTo(30 * ms))
	hindrances[c.chance().IntN(len(hindrances))](c, v)
	if c.plan.several && c.one(3) {
		c.move(v)
	} else {
		c.handOver(from)
		if c.one(2) && c.w.RunUntil(during, func() bool { return v.protected() && v.primary() != from }) {
			c.handOver(v.primary())
		}
	}
	c.w.Run(during)
	c.rest()
	c.w.RunUntil(3*sim.Second, func() bool { return !slices.Contains(s.answers[first:], 0) })
	if v.losses != losses {
		return
	}
	if n := slices.IndexFunc(s.answers[first:], func(n int) bool { return n != 1 }); n >= 0 {
		c.w.Breach("in a planned move of %s, frame %d got %d answers: %v", v.Name, n, s.answers[first+n], s.answers[first:])
	}
	c.res.Marks.Add([]string{stayed, movedOnce, movedTwice}[min(v.handovers-handovers, 2)])
}

func (c *cluster) handOver(from *copyOf) {
	if from != nil && !from.p.Gone() && !from.p.InTurn() {
		c.say("the operator asks %s to hand over: %v", from.p.Name, from.Switch())
		from.p.Wake()
	}
}
