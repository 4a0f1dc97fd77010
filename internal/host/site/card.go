// SPDX-License-Identifier: Apache-2.0

package site

import (
	"errors"

	"tandem/internal/core/world"
	"tandem/internal/host/confine"
	"tandem/internal/host/nic"
	"tandem/internal/machine/event"
	"tandem/internal/services/netswitch"
)

// plug is what a site does for one kind of card.
type plug interface {
	// prepare opens what a backup can hold without being heard.
	prepare() error
	// open connects the card for an epoch.
	open(event.Epoch) (world.Network, error)
	// need adds what open will use.
	need(*confine.Needs)
}

// cardSlot is a slot with a card. It implements nic.Cases.
type cardSlot struct {
	site  *Site
	index int
	Slot
}

// plugIn returns the plug of a slot. A slot without a card has one that does nothing.
func (s *Site) plugIn(i int) plug {
	slot := s.cfg.Slots[i]
	if slot.Network == nil {
		return noPlug{}
	}
	return nic.Match[plug](slot.Network, cardSlot{s, i, slot})
}

func (cardSlot) None() plug                  { return noPlug{} }
func (c cardSlot) User() plug                { return userPlug{c} }
func (c cardSlot) Switch(to nic.Switch) plug { return switchPlug{c, to} }
func (c cardSlot) Tap(to nic.Tap) plug       { return tapPlug{c, to} }
func (c cardSlot) Routed(to nic.Routed) plug { return routedPlug{c, to} }

// openCard opens the network of the card in a slot.
func (s *Site) openCard(i int, epoch event.Epoch) (world.Network, error) {
	n, err := s.plugIn(i).open(epoch)
	if id := s.cfg.Slots[i].VLAN; err == nil && id != 0 {
		n = &vlan{Network: n, id: id, wake: s.cfg.Wake}
	}
	return n, err
}

type noPlug struct{}

func (noPlug) prepare() error                          { return nil }
func (noPlug) open(event.Epoch) (world.Network, error) { return unplugged{}, nil }
func (noPlug) need(*confine.Needs)                     {}

type userPlug struct{ cardSlot }

func (userPlug) prepare() error        { return nil }
func (userPlug) need(n *confine.Needs) { n.Names = true } // it resolves names for its guest

func (p userPlug) open(epoch event.Epoch) (world.Network, error) {
	if epoch > 0 {
		return nil, errors.New("network user: this network can't survive a failover; a protected VM needs switch:ADDRESS or tap:NAME")
	}
	u, err := netswitch.NewUser(netswitch.Config{Forwards: p.Forwards, Offloads: true,
		Leases: []netswitch.Lease{{MAC: p.MAC, IP: nic.UserAddress}}}, p.site.cfg.Wake)
	if err != nil {
		return nil, err
	}
	u.CountDropsIn(p.site.Dropped())
	return user{u}, nil
}

type switchPlug struct {
	cardSlot
	to nic.Switch
}

func (switchPlug) prepare() error { return nil }

func (p switchPlug) open(epoch event.Epoch) (world.Network, error) {
	c, err := netswitch.Dial(p.to.Address, netswitch.Hello{VM: p.site.cfg.VM, Epoch: epoch, MAC: p.MAC, Offloads: true, Keep: true}, p.site.cfg.Wake)
	if err != nil {
		return nil, err
	}
	return port{c}, nil
}

func (p switchPlug) need(n *confine.Needs) {
	certificates, network, address := netswitch.Opens(p.to.Address)
	n.Read = appendSome(n.Read, certificates)
	if network == "unix" {
		n.Sockets = append(n.Sockets, address)
	} else {
		n.Address(address)
	}
}

type tapPlug struct {
	cardSlot
	to nic.Tap
}

func (tapPlug) need(n *confine.Needs) { n.Links = true }

func (p tapPlug) prepare() (err error) {
	p.site.taps[p.index], err = p.site.openTap(p.to.Config, p.index)
	return err
}

func (p tapPlug) open(event.Epoch) (world.Network, error) {
	return p.site.startTap(p.index, p.to.Config)
}

type routedPlug struct {
	cardSlot
	to nic.Routed
}

func (p routedPlug) need(n *confine.Needs) {
	n.Links, n.Read = true, appendSome(n.Read, p.site.cfg.Names)
}

func (p routedPlug) prepare() error { return p.site.routed.prepare(p.to.Config, p.index, p.MAC) }

func (p routedPlug) open(event.Epoch) (world.Network, error) {
	return p.site.routed.start(p.to.Config, p.index, p.MAC, p.site.cfg.Loop)
}

// unplugged is the network of a card without a cable.
type unplugged struct{}

func (unplugged) Send(event.Frame)          {}
func (unplugged) Flush()                    {}
func (unplugged) Recv() (event.Frame, bool) { return event.Frame{}, false }
func (unplugged) Mark() uint64              { return 0 }
func (unplugged) Logged(uint64)             {}
func (unplugged) Up() bool                  { return false }
func (unplugged) Fenced() bool              { return false }
func (unplugged) Close() error              { return nil }
