// SPDX-License-Identifier: Apache-2.0

// Package nic describes a VM's network cards, and the kinds of network that a card can be connected to.
//
// A Network answers what the cluster asks of every kind. A package that has rules of its own for each kind implements Cases, so
// a new kind does not compile until all of them handle it. The simulations take their cards from Kinds (test/matrix).
//
// # Why does tandem add VLAN tags itself?
//
// A bridge can do it only with vlan_filtering, which most hosts have off and which changes all its other ports. Tagging
// in the replica works on any bridge and on the switch. It costs one copy of each sent frame, and only for cards with
// vlan=.
//
// # Where does an unnamed VM's MAC address come from?
//
// From the path of its image directory. A random address would change at every start, and one stored in the image would
// be copied with it. Images from older releases keep the address that they all shared, because cloud-init may have tied
// the guest's network configuration to it.
package nic

import (
	"fmt"
	"net/netip"
	"strings"

	"tandem/internal/host/route"
	"tandem/internal/host/tap"
	"tandem/internal/services/netswitch"
)

// Network is what a card is connected to.
type Network interface {
	// String returns the network as --network has given it.
	fmt.Stringer
	Kind() Kind
	// HasTap reports whether the VM's process opens a tap device for the card.
	HasTap() bool
	// Addresses returns the IP addresses that the VM's record gives the guest. On other networks the guest chooses its own.
	Addresses() []netip.Addr
	// Announces says by what the network finds the guest after a move.
	Announces() Announcement
	// Paths lists what each server checks all the time, to prove that it could reach the guest's clients.
	Paths() []Path
	// SignOfLife says how a server hears another one on this network, when the cluster's own network has failed.
	SignOfLife() SignOfLife
}

// Kind is a kind of Network.
type Kind string

// The kinds.
const (
	KindNone    Kind = "none"
	KindUser    Kind = "user"
	KindSwitch  Kind = "switch"
	KindTap     Kind = "tap"    // a tap that the operator connects
	KindBridge  Kind = "bridge" // a tap that tandem adds to a bridge
	KindRouted  Kind = "routed"
	KindPrivate Kind = "private" // a routed card that only the cluster reaches
)

// Kinds lists all kinds.
var Kinds = []Kind{KindNone, KindUser, KindSwitch, KindTap, KindBridge, KindRouted, KindPrivate}

// Announcement is what a new primary tells the network. No other VM on that network may announce the same.
type Announcement uint8

// The announcements.
const (
	Nothing      Announcement = iota // the network does not learn of the guest
	OwnMAC                           // the card's MAC address, which other machines see
	OwnAddresses                     // the card's IP addresses
)

// Path is a switch, a bridge or an uplink between a server and the clients.
type Path struct {
	Kind, Name string // as in client.Component
	Address    string // of a switch, with its parameters, or of the guest behind an uplink
}

// SignOfLife is how servers hear each other on the clients' network. It is zero only for a network without clients.
//
// The tie-breaker relies on it twice. A backup does not take over if its primary's server has outlived their connection, and a
// server that is heard does not count as off, whatever its fence device says.
type SignOfLife struct {
	// TestFrames says that each copy sends test frames through its tap, and that the other machines send them back.
	TestFrames bool
	// Bridge is where a daemon without a copy can send such frames itself.
	Bridge string
	// PulsesToward has hosts and addresses. The daemons send each other pulses through the devices that lead to them.
	PulsesToward []string
}

// Cases has a method for each type of Network.
type Cases[T any] interface {
	None() T
	User() T
	Switch(Switch) T
	Tap(Tap) T
	Routed(Routed) T
}

// Match calls the method of cases for a network.
func Match[T any](n Network, cases Cases[T]) T {
	switch n := n.(type) {
	case None:
		return cases.None()
	case User:
		return cases.User()
	case Switch:
		return cases.Switch(n)
	case Tap:
		return cases.Tap(n)
	case Routed:
		return cases.Routed(n)
	}
	panic(fmt.Sprintf("nic: Cases has no method for %T", n))
}

// ParseNetwork reads a --network value without the options of its card. It does not check that the network exists. After an
// error the result has what could be read, and still prints as text.
func ParseNetwork(text string) (Network, error) {
	switch prefix, rest, hasColon := strings.Cut(text, ":"); {
	case text == "none":
		return None{}, nil
	case text == "user":
		return User{}, nil
	case prefix == "switch" && rest != "":
		return Switch{Address: rest}, netswitch.CheckAddress(rest)
	case prefix == "tap" && hasColon:
		cfg, err := tap.Parse(rest)
		return Tap{Config: cfg, text: rest}, err
	case prefix+":" == route.Prefix && hasColon:
		cfg, err := route.Parse(rest)
		return Routed{Config: cfg, text: rest}, err
	}
	return None{unread: text}, fmt.Errorf("%s: choose user, route:ADDRESS, route:private, switch:ADDRESS, tap:NAME or none", text)
}
