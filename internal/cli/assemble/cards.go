// SPDX-License-Identifier: Apache-2.0

package assemble

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"tandem/internal/host/nic"
	"tandem/internal/host/route"
	"tandem/internal/host/site"
	"tandem/internal/host/tap"
	"tandem/internal/machine"
	"tandem/internal/machine/catalog"
)

// etherMTU is what a network card carries unless it is told otherwise, in bytes.
const etherMTU = 1500

// cards returns the VM's network cards, each with its MAC address.
func (v *Settings) cards() []nic.Card {
	return nic.WithMACs(v.Spec.Cards, cmp.Or(v.mac, nic.MAC(v.Name, NetworkIndex)))
}

// addNetwork adds the network cards.
func (v *Settings) addNetwork(o *VM) error {
	cards := v.cards()
	if len(v.Forwards) > 0 && !slices.ContainsFunc(cards, func(c nic.Card) bool { return c.Kind() == nic.KindUser }) {
		return usageError{errors.New("--forward works only with --network user: use tandem switch --forward for a switch; a tap device needs no forwarding")}
	}
	for i, c := range cards {
		if slices.ContainsFunc(cards[:i], func(other nic.Card) bool { return other.MAC == c.MAC }) {
			return usageError{fmt.Errorf("two network cards have the MAC address %v: give each card its own", c.MAC)}
		}
		slot := site.Slot{Network: c.Network(), MAC: c.MAC, VLAN: c.VLAN}
		for _, f := range v.Forwards {
			fw, err := parseForward(f, nic.UserAddress)
			if err != nil {
				return usageError{err}
			}
			if c.Kind() == nic.KindUser {
				slot.Forwards = append(slot.Forwards, fw)
			}
		}
		model, _ := catalog.ModelNamed(machine.NetDevice, c.Model)
		o.add(machine.Device{Kind: machine.NetDevice, MAC: c.MAC, MTU: uint16(mtuOf(c)), Model: model, Unplugged: c.Down}, slot)
	}
	return nil
}

// mtuOf is what the guest's driver must be told, 0 for its own choice.
func mtuOf(c nic.Card) int {
	if cfg, isTap := c.Tap(); isTap {
		if mtu := tap.DeviceMTU(cfg); mtu != etherMTU {
			return mtu
		}
	}
	if cfg, routed := c.Route(); routed {
		network, _ := route.Survey() // opening the card reports the error
		if mtu := network.MTUFor(cfg); mtu != etherMTU {
			return mtu
		}
	}
	return 0
}

// reconnect returns the slots of a snapshot's network cards, in their order. The cards keep their
// addresses, and those without a --network have no cable.
func (v *Settings) reconnect(devices []machine.Device) ([]site.Slot, error) {
	var net VM
	if err := v.addNetwork(&net); err != nil {
		return nil, err
	}
	given := v.Spec.Cards
	var slots []site.Slot
	for _, d := range devices {
		if d.Kind != machine.NetDevice {
			continue
		}
		var slot site.Slot
		if i := len(slots); i < len(given) {
			if c := given[i]; c.MAC != [6]byte{} && c.MAC != d.MAC {
				return nil, usageError{fmt.Errorf("--network %v: a resumed card keeps its MAC address: leave out mac=", c)}
			}
			if c := net.Config.Devices[i]; given[i].Model != "" && c.Model != d.Model || c.Unplugged && !d.Unplugged {
				return nil, usageError{fmt.Errorf("--network %v: a resumed card keeps its model and the state of its link: leave out model= and link=", given[i])}
			}
			slot = net.Slots[i]
			holdMAC(nic.Card{MAC: d.MAC}.On(slot.Network))
		} else if i > 0 {
			slot.Network = nic.None{}
		}
		slot.MAC = d.MAC
		slots = append(slots, slot)
	}
	if len(given) > max(len(slots), 1) {
		return nil, usageError{fmt.Errorf("--network is given %d times: give it at most once for each of the snapshot's cards (%d)", len(given), len(slots))}
	}
	return slots, nil
}
