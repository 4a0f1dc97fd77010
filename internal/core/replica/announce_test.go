// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"slices"
	"testing"

	"tandem/internal/core/vswitch"
	"tandem/internal/core/world"
	"tandem/internal/machine/event"
)

var guestCard, container = vswitch.MAC{2, 1}, vswitch.MAC{2, 2}

// ipFrame is an IPv4 packet without a payload.
func ipFrame(from vswitch.MAC, ip [4]byte) []byte {
	b := make([]byte, 34)
	copy(b[6:], from[:])
	binary.BigEndian.PutUint16(b[12:], 0x0800)
	b[14] = 0x45
	copy(b[26:], ip[:])
	return b
}

func sent(frame []byte) event.FrameOut { return event.FrameOut{Frame: event.Frame{Data: frame}} }

// wireOf keeps what is sent, and has one frame to receive.
type wireOf struct {
	world.Network
	sent     [][]byte
	received bool
}

func (w *wireOf) Send(f event.Frame) { w.sent = append(w.sent, f.Data) }

func (w *wireOf) Recv() (f event.Frame, ok bool) {
	ok, w.received = !w.received, true
	return f, ok
}

// Of the addresses that were seen in a guest's frames those are announced that somebody in
// it answers for now, each with the MAC address that answered: not a floating one that was given
// up, nor one that the guest passes packets on for. The questions and answers stay inside.
func TestAnnounceWhatIsAnswered(t *testing.T) {
	main, floating, inside, routed := [4]byte{10, 0, 0, 2}, [4]byte{10, 0, 0, 100}, [4]byte{10, 0, 0, 30}, [4]byte{172, 17, 0, 2}
	var a announcer
	for _, frame := range [][]byte{
		vswitch.GratuitousARP(guestCard, main), vswitch.GratuitousARP(guestCard, floating),
		ipFrame(container, inside), ipFrame(guestCard, routed), ipFrame(guestCard, main),
	} {
		a.learn(sent(frame))
	}
	holders := map[[4]byte]vswitch.MAC{main: guestCard, inside: container}
	var w wireOf
	q := a.ask(0, &w)
	for round := range 3 {
		asked := 0
		for f, ok := q.Recv(); ok && f.Data != nil; f, ok = q.Recv() {
			if !vswitch.IsARP(f.Data) {
				continue
			}
			asked++
			if m, has := holders[[4]byte(f.Data[38:])]; has {
				reply := vswitch.GratuitousARP(m, [4]byte(f.Data[38:]))
				copy(reply, f.Data[6:12])
				q.Send(event.Frame{Data: reply})
			}
		}
		if want := []int{4, 2, 2}[round]; asked != want {
			t.Errorf("round %d: %d questions, want %d", round, asked, want)
		}
		w.sent = nil
		q.announce()
	}
	want := [][]byte{vswitch.GratuitousARP(guestCard, main), vswitch.GratuitousARP(container, inside)}
	if !slices.EqualFunc(w.sent, want, slices.Equal) {
		t.Errorf("announced:\n% x\nwant:\n% x", w.sent, want)
	}
	if q.Send(event.Frame{Data: ipFrame(guestCard, main)}); len(w.sent) != 3 || !w.received {
		t.Error("the guest is cut off from its network meanwhile")
	}
}

// A guest that routes for many shows their addresses, which do not crowd out its own.
func TestAnnounceBounds(t *testing.T) {
	var a announcer
	own := [4]byte{10, 0, 0, 2}
	a.learn(sent(ipFrame(guestCard, own)))
	a.learn(sent(vswitch.GratuitousARP(guestCard, own)))
	for i := range byte(3 * maxAddresses) {
		a.learn(sent(ipFrame(guestCard, [4]byte{172, 17, 0, i})))
	}
	if known := a.of(0).addresses; len(known) != maxAddresses || known[0].ip != own || !known[0].own {
		t.Errorf("%d are remembered, the first is %v", len(known), known[0])
	}
	for i := range 3 * maxStations {
		a.learn(sent(ipFrame(vswitch.MAC{2, 9, byte(i >> 8), byte(i)}, own)))
	}
	if s := a.of(0); len(s.stations) != maxStations || len(s.index) != maxStations {
		t.Errorf("%d stations are remembered, and %d are in the index", len(s.stations), len(s.index))
	}
}

// A card announces itself in each VLAN that the guest uses on it, and also the machines that answer from
// behind a bridge in the guest. Neither another card nor routed traffic makes it forget any.
func TestAnnounceVLANsAndBridgedMachines(t *testing.T) {
	const slot, count = 2, 40
	var a announcer
	var want [][]byte
	holders := map[question]vswitch.MAC{}
	for i := range byte(count) {
		gateway, behind := question{[4]byte{10, i, 0, 1}, 100 + uint16(i)}, question{ip: [4]byte{10, 99, 0, i}}
		holders[gateway], holders[behind] = guestCard, vswitch.MAC{2, 3, i}
		for _, who := range []question{gateway, behind} {
			f := vswitch.OnVLAN(vswitch.GratuitousARP(holders[who], who.ip), who.vlan)
			want = append(want, f.Data)
			a.learn(event.FrameOut{Device: slot, Frame: f})
			a.learn(event.FrameOut{Device: slot, Frame: vswitch.OnVLAN(ipFrame(holders[who], [4]byte{192, 0, 2, i}), who.vlan)})
		}
		want = append(want, vswitch.OnVLAN(vswitch.Announce(guestCard), gateway.vlan).Data)
		a.learn(event.FrameOut{Device: slot + 1, Frame: event.Frame{Data: vswitch.GratuitousARP(container, [4]byte{172, 16, 0, i})}})
	}
	var w wireOf
	q := a.ask(slot, &w)
	for f, ok := q.Recv(); ok && f.Data != nil; f, ok = q.Recv() {
		who := question{[4]byte(f.Data[len(f.Data)-4:]), vswitch.VLAN(f.Data)}
		if m, has := holders[who]; has {
			reply := vswitch.OnVLAN(vswitch.GratuitousARP(m, who.ip), who.vlan)
			copy(reply.Data, f.Data[6:12])
			q.Send(reply)
		}
	}
	a.of(slot).announceCard(q, guestCard)
	q.announce()
	want = append(want, vswitch.Announce(guestCard))
	slices.SortFunc(want, slices.Compare)
	slices.SortFunc(w.sent, slices.Compare)
	if !slices.EqualFunc(w.sent, want, slices.Equal) {
		t.Errorf("announced:\n% x\nwant:\n% x", w.sent, want)
	}
	f := sent(ipFrame(guestCard, [4]byte{10, 0, 0, 2}))
	if n := testing.AllocsPerRun(100, func() { a.learn(f) }); n != 0 {
		t.Errorf("%v allocations for each frame", n)
	}
}

// A backup that has seen no frame learns all stations from its primary. It asks for the multicast groups of each VLAN
// that uses IP, and announces a station that can't be asked.
func TestAnnounceQuietStations(t *testing.T) {
	var primary, backup announcer
	silent := vswitch.MAC{2, 7}
	profinet := slices.Concat(vswitch.Broadcast[:], silent[:], []byte{0x88, 0x92}, make([]byte, 46))
	for _, f := range []event.Frame{{Data: vswitch.GratuitousARP(guestCard, [4]byte{10, 0, 0, 2})}, vswitch.OnVLAN(vswitch.QueryMLD(container), 20), vswitch.OnVLAN(profinet, 30)} {
		primary.learn(event.FrameOut{Frame: f})
	}
	if err := backup.merge(primary.encode(nil)); err != nil || !slices.Equal(backup.encode(nil), primary.encode(nil)) {
		t.Fatalf("the backup knows %+v instead of %+v: %v", backup.known, primary.known, err)
	}
	var w wireOf
	q := backup.ask(0, &w)
	for _, vlan := range []uint16{0, 20} {
		for _, query := range [][]byte{vswitch.QueryIGMP(q.asker), vswitch.QueryMLD(q.asker)} {
			want := vswitch.OnVLAN(query, vlan)
			if q.Send(want); len(w.sent) > 0 || !slices.ContainsFunc(q.unasked, func(f event.Frame) bool { return slices.Equal(f.Data, want.Data) }) {
				t.Errorf("the guest is not asked in VLAN %d, or the query reaches the LAN", vlan)
			}
		}
	}
	backup.of(0).announceCard(&w, guestCard)
	if want := [][]byte{vswitch.Announce(guestCard), vswitch.OnVLAN(vswitch.Announce(silent), 30).Data}; !slices.EqualFunc(w.sent, want, slices.Equal) {
		t.Errorf("announced:\n% x\nwant:\n% x", w.sent, want)
	}
	for _, bad := range [][]byte{make([]byte, stationLen+1), append([]byte{200}, make([]byte, stationLen-1)...)} {
		if backup.merge(bad) == nil {
			t.Errorf("% x is accepted", bad)
		}
	}
}
