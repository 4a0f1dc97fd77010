// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"fmt"
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/core/vswitch"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// A backup sees only the frames that the guest sends after the clone, and under checkpoints not even those. So the
// primary tells its backups all that the announcer knows, however long a station has been quiet. A packetStations
// is a list of entries:
//
//	0  1   slot of the card
//	1  6   MAC address
//	7  2   VLAN, little-endian
//	9  4   IPv4 address, or zeros
//	13 1   1 if ARP has told of that address
//	14 16  IPv6 address, or zeros
const stationLen = 30

// shareEvery bounds the traffic that a guest causes by sending from ever new addresses.
const shareEvery = 100 * ft.Millisecond

// shareStations sends the new entries to the backups that have their clone.
func (r *primary) shareStations() {
	for _, l := range r.lines {
		if l.shared == r.announcer.version || l.follower == nil || l == r.cloning || r.now < l.shareAt {
			continue
		}
		if l.shared, l.shareAt = r.announcer.version, r.now+shareEvery; !l.follower.Peer().Passive {
			l.Send(r.announcer.encode([]byte{packetStations}))
		}
	}
}

func (a *announcer) encode(b []byte) []byte {
	for slot, s := range a.known {
		for _, k := range slices.Concat(s.addresses, s.stations) {
			b = binary.LittleEndian.AppendUint16(append(append(b, byte(slot)), k.mac[:]...), k.vlan)
			if b = append(append(b, k.ip[:]...), 0); k.own {
				b[len(b)-1] = 1
			}
			b = append(b, k.ip6[:]...)
		}
	}
	return b
}

// merge adds what a primary has encoded.
func (a *announcer) merge(b []byte) error {
	if len(b)%stationLen != 0 || len(b)/stationLen > event.MaxSlots*(maxAddresses+maxStations) {
		return fmt.Errorf("a list of the guest's addresses has %d bytes", len(b))
	}
	for e := range slices.Chunk(b, stationLen) {
		vlan := binary.LittleEndian.Uint16(e[7:])
		if int(e[0]) >= event.MaxSlots || vlan > vswitch.MaxVLAN+1 {
			return fmt.Errorf("an address of the guest is in slot %d and VLAN %d", e[0], vlan)
		}
		a.note(event.DeviceID(e[0]), address{station{vswitch.MAC(e[1:]), vlan}, [4]byte(e[9:]), e[13] == 1, [16]byte(e[14:])})
	}
	return nil
}

// CardAddress is an address at which the guest itself should answer.
type CardAddress struct {
	Card int // counts the network cards from 0
	Slot int
	VLAN uint16
	IP   []byte // 4 or 16 bytes
}

// Addresses returns this many addresses for each of a card's VLANs, and for the whole card.
const maxVLANAddresses, maxCardAddresses = 4, 32

// Addresses returns the newest addresses that the guest has used with each card's own MAC address. Those that ARP
// has told of are the best evidence. IPv6 counts only for a card without IPv4, because a guest keeps its link-local
// address when it loses all others.
func (r *Replica) Addresses() (list []CardAddress) {
	if len(r.announcer.known) == 0 {
		return nil
	}
	card := 0
	for slot, d := range r.m.Config().Devices {
		if d.Kind != machine.NetDevice {
			continue
		}
		var own, seen, v6 []CardAddress
		s := r.announcer.of(slot)
		for _, k := range slices.Concat(s.addresses, s.stations) {
			v4 := CardAddress{card, slot, k.vlan, k.ip[:]}
			same := func(o CardAddress) bool { return o.VLAN == k.vlan && [4]byte(o.IP) == k.ip }
			switch {
			case k.mac != d.MAC:
			case k.own && !slices.ContainsFunc(own, same):
				own = append(own, v4)
			case k.ip != [4]byte{} && !slices.ContainsFunc(seen, same):
				seen = append(seen, v4)
			case k.ip6 != [16]byte{}:
				v6 = append(v6, CardAddress{card, slot, k.vlan, k.ip6[:]})
			}
		}
		for _, best := range [][]CardAddress{own, seen, v6} {
			if len(best) > 0 {
				list = append(list, newestInEachVLAN(best)...)
				break
			}
		}
		card++
	}
	return list
}

func newestInEachVLAN(all []CardAddress) (list []CardAddress) {
	count := map[uint16]int{}
	for _, a := range slices.Backward(all) {
		if count[a.VLAN]++; count[a.VLAN] <= maxVLANAddresses && len(list) < maxCardAddresses {
			list = append(list, a)
		}
	}
	slices.Reverse(list)
	return list
}
