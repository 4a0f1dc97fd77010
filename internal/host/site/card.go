// SPDX-License-Identifier: Apache-2.0

package site

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"tandem/internal/core/vswitch"
	"tandem/internal/core/world"
	"tandem/internal/host/route"
	"tandem/internal/host/tap"
	"tandem/internal/machine/event"
	"tandem/internal/services/netswitch"
)

// Card is a network card as --network describes it: NETWORK[,mac=ADDRESS][,vlan=ID][,model=NAME][,link=down].
type Card struct {
	Network string      // without those options; none for a card without a cable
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
			return nil, fmt.Errorf("%s: %s", text, strings.TrimPrefix(err.Error(), c.Network+": "))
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
	c.Network = parts[0]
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
		default: // an option of a tap, or a comma in a socket's path
			c.Network += "," + option
		}
		if err == nil {
			err = bad
		}
	}
	switch _, routed := c.Route(); {
	case err != nil:
		return c, err
	case routed && c.VLAN != 0:
		return c, errors.New("a routed card has no VLAN: leave out vlan=, and give the servers an address in that VLAN, or use a bridge")
	case c.Network == "user" && c.VLAN != 0:
		return c, errors.New("the user network has no VLANs: leave out vlan=, or use a switch or a tap")
	}
	return c, CheckNetwork(c.Network)
}

// ParseMAC reads an address that a network card can have.
func ParseMAC(text string) (vswitch.MAC, error) {
	b, err := net.ParseMAC(text)
	switch {
	case err != nil || len(b) != len(vswitch.MAC{}):
		return vswitch.MAC{}, fmt.Errorf("%.40q is not a MAC address: give six bytes in hexadecimal, such as 52:54:00:12:34:56", text)
	case b[0]&1 != 0:
		return vswitch.MAC{}, fmt.Errorf("%v is a multicast address: give one whose first byte is even", b)
	case vswitch.MAC(b) == vswitch.MAC{}:
		return vswitch.MAC{}, fmt.Errorf("no card can have the address %v: give another, such as 52:54:00:12:34:56", b)
	}
	return vswitch.MAC(b), nil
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
	_, otherRouted := other.Route()
	switch {
	case routed && otherRouted:
		return errors.New("only one card can be routed, because it has the guest's default route: connect the others to a bridge, or give one card both addresses")
	case c.MAC != vswitch.MAC{} && c.MAC == other.MAC:
		return fmt.Errorf("two cards have the MAC address %v: give each card its own", c.MAC)
	case isTap && a.Name == b.Name:
		return fmt.Errorf("two cards use the tap device %s: give each card its own", a.Name)
	case c.Network == "user" && other.Network == "user":
		return errors.New("only one card can be on the user network: connect the others to a switch or a tap, or give none")
	}
	return nil
}

// String returns the card as a --network value.
func (c Card) String() string {
	text := c.Network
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
	device, ok := strings.CutPrefix(c.Network, tapPrefix)
	if ok {
		cfg, _ = tap.Parse(device) // ParseCard reports the error
		cfg.MAC, cfg.VLAN = c.MAC, c.VLAN
	}
	return cfg, ok
}

// Route returns the settings of a routed card.
func (c Card) Route() (cfg route.Config, ok bool) {
	text, ok := strings.CutPrefix(c.Network, route.Prefix)
	if ok {
		cfg, _ = route.Parse(text) // ParseCard reports the error
	}
	return cfg, ok
}

// Switch returns the address of the card's switch, if it has one.
func (c Card) Switch() (address string, ok bool) { return strings.CutPrefix(c.Network, "switch:") }

// Bridge returns the bridge that the card's tap joins, if it names one.
func (c Card) Bridge() (name string, ok bool) {
	cfg, _ := c.Tap()
	return cfg.Bridge, cfg.Bridge != ""
}

// SwitchServer returns the address of the card's switch without its parameters, if it has one.
func (c Card) SwitchServer() (address string, ok bool) {
	full, ok := c.Switch()
	_, _, address = netswitch.Opens(full)
	return address, ok
}

// Segment names the bridge or switch that the card is on. Cards in the same segment can see each other's frames.
func (c Card) Segment() string {
	if address, ok := c.SwitchServer(); ok {
		return "switch " + address
	}
	bridge, _ := c.Bridge()
	return bridge
}

// Shared reports whether other machines can see the card's MAC address.
func (c Card) Shared() bool {
	_, routed := c.Route()
	return c.Network != "user" && c.Network != "none" && !routed
}

// WithMACs gives every card that lacks one a MAC address: base to the first card, and to each other card an
// address that is derived from base and the card's position.
func WithMACs(cards []Card, base vswitch.MAC) []Card {
	cards = slices.Clone(cards)
	for i := range cards {
		switch {
		case cards[i].MAC != vswitch.MAC{}:
		case i == 0:
			cards[i].MAC = base
		default:
			cards[i].MAC = MAC(string(base[:]), i)
		}
	}
	return cards
}

// openCard opens the network of the card in a slot.
func (s *Site) openCard(i int, epoch event.Epoch) (world.Network, error) {
	slot := s.cfg.Slots[i]
	if slot.Network == "none" {
		return unplugged{}, nil
	}
	n, err := s.openNetwork(i, epoch)
	if err != nil || slot.VLAN == 0 {
		return n, err
	}
	return &vlan{Network: n, id: slot.VLAN, wake: s.cfg.Wake}, nil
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
