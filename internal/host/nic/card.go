// SPDX-License-Identifier: Apache-2.0

package nic

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"tandem/internal/core/vswitch"
	"tandem/internal/host/route"
	"tandem/internal/host/tap"
)

// Card is a network card as --network describes it: NETWORK[,mac=ADDRESS][,vlan=ID][,model=NAME][,link=down].
// The zero Card has no cable.
type Card struct {
	_ [0]func() // == would panic for some networks, so it must not compile

	network Network
	MAC     vswitch.MAC // zero if it is derived from the VM's name
	VLAN    uint16      // 0 if frames pass unchanged
	Model   string      // virtio or e1000e; empty means virtio
	Down    bool        // the guest sees no link
}

// ParseCards reads and checks the --network values of one VM. An error begins with the bad value.
func ParseCards(list []string) (cards []Card, err error) {
	for _, text := range list {
		c, err := ParseCard(text)
		for i := 0; err == nil && i < len(cards); i++ {
			err = c.conflict(cards[i])
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %s", text, strings.TrimPrefix(err.Error(), c.Network().String()+": "))
		}
		cards = append(cards, c)
	}
	return cards, nil
}

// Cards is ParseCards for values that were checked before. It keeps what it can read of a bad one.
func Cards(list []string) (cards []Card) {
	for _, text := range list {
		c, _ := ParseCard(text)
		cards = append(cards, c)
	}
	return cards
}

// ParseCard reads and checks one --network value.
func ParseCard(text string) (c Card, err error) {
	parts := strings.Split(text, ",")
	network := parts[0]
	for _, option := range parts[1:] {
		var bad error
		switch key, value, _ := strings.Cut(option, "="); key {
		case "mac":
			c.MAC, bad = ParseMAC(value)
		case "vlan":
			c.VLAN, bad = parseVLAN(value)
		case "model":
			c.Model, bad = value, checkChoice(key, value, "virtio", "e1000e")
		case "link":
			c.Down, bad = value == "down", checkChoice(key, value, "up", "down")
		default: // an option of the network, or a comma in a socket's path
			network += "," + option
		}
		if err == nil {
			err = bad
		}
	}
	var badNetwork error
	c.network, badNetwork = ParseNetwork(network)
	switch _, routed := c.Route(); {
	case err != nil:
		return c, err
	case routed && c.VLAN != 0:
		return c, errors.New("a routed card has no VLAN: leave out vlan=, and give the servers an address in that VLAN, or use a bridge")
	case c.Kind() == KindUser && c.VLAN != 0:
		return c, errors.New("the user network has no VLANs: leave out vlan=, or use a switch or a tap")
	}
	return c, badNetwork
}

func checkChoice(key, value, usual, other string) error {
	if value != usual && value != other {
		return fmt.Errorf("a network card can't have %s=%.40s: choose %s or %s", key, value, usual, other)
	}
	return nil
}

func parseVLAN(text string) (uint16, error) {
	id, err := strconv.ParseUint(text, 10, 16)
	if err != nil || id < 1 || id > vswitch.MaxVLAN {
		return 0, fmt.Errorf("%.40q is not a VLAN: give a number from 1 to %d, or leave out vlan=", text, vswitch.MaxVLAN)
	}
	return uint16(id), nil
}

// conflict says why one VM can't have both cards, or returns nil.
func (c Card) conflict(other Card) error {
	a, isTap := c.Tap()
	b, _ := other.Tap()
	_, routed := c.Route()
	_, alsoRouted := other.Route()
	switch {
	case routed && alsoRouted:
		return errors.New("only one card can be routed, because it has the guest's default route: connect the others to a bridge, or give one card all addresses")
	case c.MAC != vswitch.MAC{} && c.MAC == other.MAC:
		return fmt.Errorf("two cards have the MAC address %v: give each card its own", c.MAC)
	case isTap && a.Name == b.Name:
		return fmt.Errorf("two cards use the tap device %s: give each card its own", a.Name)
	case c.Kind() == KindUser && other.Kind() == KindUser:
		return errors.New("only one card can be on the user network: connect the others to a switch or a tap, or give none")
	}
	return nil
}

// Network returns what the card is connected to.
func (c Card) Network() Network {
	if c.network == nil {
		return None{}
	}
	return c.network
}

// On returns the same card on another network.
func (c Card) On(n Network) Card {
	c.network = n
	return c
}

// Kind returns the kind of the card's network.
func (c Card) Kind() Kind { return c.Network().Kind() }

// String returns the card as a --network value.
func (c Card) String() string {
	text := c.Network().String()
	if c.MAC != (vswitch.MAC{}) {
		text += ",mac=" + c.MAC.String()
	}
	if c.VLAN != 0 {
		text += ",vlan=" + strconv.Itoa(int(c.VLAN))
	}
	if c.Model != "" {
		text += ",model=" + c.Model
	}
	if c.Down {
		text += ",link=down"
	}
	return text
}

// Tap returns the card's tap device, if it has one.
func (c Card) Tap() (cfg tap.Config, ok bool) {
	t, ok := c.network.(Tap)
	if ok {
		t.MAC, t.VLAN = c.MAC, c.VLAN
	}
	return t.Config, ok
}

// Route returns the settings of a routed card.
func (c Card) Route() (cfg route.Config, ok bool) {
	r, ok := c.network.(Routed)
	return r.Config, ok
}

// WithPrivateAddress returns a private card with another address, or with none if ip is zero. It leaves other cards as they are.
func (c Card) WithPrivateAddress(ip netip.Addr) Card {
	if r, _ := c.network.(Routed); r.Config.Private {
		return c.On(r.At(ip))
	}
	return c
}

// WithRoutedTap returns a routed card with the name of its tap, as Routed.OnTap does. It leaves other cards as they are.
func (c Card) WithRoutedTap(name string) Card {
	if r, routed := c.network.(Routed); routed {
		return c.On(r.OnTap(name))
	}
	return c
}

// MayBecome reports whether a card can change into another while its VM runs. Only the settings of a routed card's gateway can.
func (c Card) MayBecome(next Card) bool {
	was, routed := c.Route()
	if now, staysRouted := next.Route(); routed && staysRouted && was.Private == now.Private {
		next = next.On(c.network)
	}
	return c.String() == next.String()
}

// Switch returns the address of the card's switch, if it has one.
func (c Card) Switch() (address string, ok bool) {
	s, ok := c.network.(Switch)
	return s.Address, ok
}

// Segment names the bridge or switch that the card is on. Cards in the same segment can see each other's frames.
func (c Card) Segment() string {
	if s, ok := c.network.(Switch); ok {
		return "switch " + s.Server()
	}
	cfg, _ := c.Tap()
	return cfg.Bridge
}

// Shared reports whether other machines can see the card's MAC address.
func (c Card) Shared() bool { return c.Network().Announces() == OwnMAC }
