// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"tandem/internal/core/vswitch"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// SetLink holds the link of a network card down, or releases it. The cards are numbered from 0.
func (r *Replica) SetLink(card int, up bool) error {
	p, err := r.running()
	if err != nil {
		return err
	}
	cfg := p.m.Config()
	slots := cfg.SlotsOf(machine.NetDevice)
	switch {
	case cfg.Version < machine.HardwareVersion:
		return refused("machine version %d can't take a link down: start the VM again, with version %d or later", cfg.Version, machine.HardwareVersion)
	case card < 0 || card >= len(slots):
		return refused("the VM has no network card %d: it has %d, numbered from 0", card, len(slots))
	}
	p.wake(true)
	p.control(event.Cable, event.LinkArg(slots[card], up))
	return nil
}

// AskNeighbour sends an ARP request from the MAC address of a network card, with one of the guest's VLAN tags or 0. An answer
// shows that the LAN passes that address at this host. The guest ignores it, because it is for none of the guest's IP addresses.
func (r *Replica) AskNeighbour(card int, vlan uint16, mac vswitch.MAC, ip [4]byte) error {
	p, err := r.running()
	if err != nil {
		return err
	}
	cfg := p.m.Config()
	slots := cfg.SlotsOf(machine.NetDevice)
	if card < 0 || card >= len(slots) || p.devices.Networks[slots[card]] == nil || !p.ft.MayEmit(r.now) {
		return refused("this copy can't send through network card %d now", card)
	}
	own, network := cfg.Devices[slots[card]].MAC, p.devices.Networks[slots[card]]
	network.Send(vswitch.OnVLAN(vswitch.AskARP(own, vswitch.UnusedAddress(own), mac, ip), vlan))
	network.Flush()
	return nil
}
