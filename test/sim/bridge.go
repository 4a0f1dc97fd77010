// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"tandem/internal/core/vswitch"
	"tandem/internal/core/world"
	"tandem/internal/machine/event"
)

// Bridge is the LAN of a card on a tap. Unlike a Switch it knows no epochs, so it fences no port and keeps no frame.
// It learns in each VLAN where the card is, and floods until then. It loses nothing by itself.
type Bridge struct {
	Receive  func(frame []byte) // gets what the guest sends
	Learning world.Time         // how long it takes to learn a new port

	w       *World
	slot    event.DeviceID
	taps    []*tap
	learned map[uint16]*tap // by VLAN
}

// Bridge gives the card in a slot a Bridge, before the VM starts.
func (v *VM) Bridge(slot event.DeviceID) *Bridge {
	b := &Bridge{Receive: func([]byte) {}, w: v.w, slot: slot, learned: map[uint16]*tap{}}
	v.Bridges = append(v.Bridges, b)
	return b
}

// Send sends a client's frame to the card.
func (b *Bridge) Send(frame []byte) {
	if to := b.learned[vswitch.VLAN(frame)]; to != nil && frame[0]&1 == 0 {
		to.deliver(frame)
		return
	}
	b.flood(frame, nil)
}

func (b *Bridge) flood(frame []byte, from *tap) {
	for _, to := range b.taps {
		if to != from {
			to.deliver(frame)
		}
	}
}

func (b *Bridge) open(s *Site) *tap {
	t := &tap{b: b, p: s.p}
	b.taps = append(slices.DeleteFunc(b.taps, func(t *tap) bool { return t.p.Gone() }), t)
	return t
}

// tap implements world.Network.
type tap struct {
	b  *Bridge
	p  *Process
	in []event.Frame
}

func (t *tap) deliver(frame []byte) {
	t.b.w.After(t.b.w.chance.Between(20*Microsecond, 200*Microsecond), func() {
		if !t.p.Gone() {
			t.in = append(t.in, event.Frame{Data: frame})
			t.p.Wake()
		}
	})
}

func (t *tap) Send(f event.Frame) {
	t.p.touch()
	t.b.w.After(t.b.Learning, func() { t.b.learned[vswitch.VLAN(f.Data)] = t })
	t.b.Receive(f.Data)
	if f.Data[0]&1 != 0 {
		t.b.flood(f.Data, t)
	}
}

func (t *tap) Recv() (f event.Frame, ok bool) {
	t.p.touch()
	if len(t.in) == 0 {
		return f, false
	}
	f, t.in = t.in[0], t.in[1:]
	return f, true
}

func (*tap) Flush()        {}
func (*tap) Mark() uint64  { return 0 }
func (*tap) Logged(uint64) {}
func (*tap) Up() bool      { return true }
func (*tap) Fenced() bool  { return false }
func (*tap) Close() error  { return nil }
