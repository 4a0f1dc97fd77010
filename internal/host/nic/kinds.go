// SPDX-License-Identifier: Apache-2.0

package nic

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/host/route"
	"tandem/internal/host/tap"
	"tandem/internal/services/netswitch"
)

// clientless answers for the networks on which no other machine reaches the guest.
type clientless struct{}

// HasTap implements Network.
func (clientless) HasTap() bool { return false }

// Addresses implements Network.
func (clientless) Addresses() []netip.Addr { return nil }

// Announces implements Network.
func (clientless) Announces() Announcement { return Nothing }

// Paths implements Network.
func (clientless) Paths() []Path { return nil }

// SignOfLife implements Network.
func (clientless) SignOfLife() SignOfLife { return SignOfLife{} }

// None is the Network of a card without a cable.
type None struct {
	clientless
	unread string // a value that ParseNetwork has refused
}

func (n None) String() string { return cmp.Or(n.unread, "none") }

// Kind implements Network.
func (None) Kind() Kind { return KindNone }

// User is a network inside the VM's own process, which reaches the outside through NAT. It ends with that process.
type User struct{ clientless }

// UserAddress is the address that the user network gives to its one guest.
var UserAddress = netip.MustParseAddr("10.77.0.2")

func (User) String() string { return "user" }

// Kind implements Network.
func (User) Kind() Kind { return KindUser }

// Switch is a port of a tandem switch.
type Switch struct {
	Address string // with its parameters
}

func (s Switch) String() string { return "switch:" + s.Address }

// Kind implements Network.
func (Switch) Kind() Kind { return KindSwitch }

// Server returns the switch's address without its parameters.
func (s Switch) Server() string {
	_, _, address := netswitch.Opens(s.Address)
	return address
}

// HasTap implements Network.
func (Switch) HasTap() bool { return false }

// Addresses implements Network.
func (Switch) Addresses() []netip.Addr { return nil }

// Announces implements Network.
func (Switch) Announces() Announcement { return OwnMAC }

// Paths implements Network.
func (s Switch) Paths() []Path {
	return []Path{{Kind: client.KindSwitch, Name: s.Server(), Address: s.Address}}
}

// SignOfLife implements Network. A backup has no port at the switch, so it can't send test frames.
func (s Switch) SignOfLife() SignOfLife {
	host, _, err := net.SplitHostPort(s.Server())
	if err != nil { // a Unix socket, which only one machine has
		return SignOfLife{}
	}
	return SignOfLife{PulsesToward: []string{host}}
}

// Tap is a tap device, with or without a bridge that tandem adds it to.
type Tap struct {
	tap.Config
	text string
}

func (t Tap) String() string { return "tap:" + t.text }

// Kind implements Network.
func (t Tap) Kind() Kind {
	if t.Bridge != "" {
		return KindBridge
	}
	return KindTap
}

// Renamed returns a tap with another name and the same options.
func (t Tap) Renamed(name string) Tap {
	t.Name, t.text = name, name+strings.TrimPrefix(t.text, t.Name)
	return t
}

// HasTap implements Network.
func (Tap) HasTap() bool { return true }

// Addresses implements Network.
func (Tap) Addresses() []netip.Addr { return nil }

// Announces implements Network.
func (Tap) Announces() Announcement { return OwnMAC }

// Paths implements Network. Only the copies' test frames show where a tap without a bridge leads.
func (t Tap) Paths() []Path {
	if t.Bridge == "" {
		return nil
	}
	return []Path{{Kind: client.KindBridge, Name: t.Bridge}}
}

// SignOfLife implements Network.
func (t Tap) SignOfLife() SignOfLife { return SignOfLife{TestFrames: true, Bridge: t.Bridge} }

// Routed is the network of a guest that is reached by its IP addresses alone (package route).
type Routed struct {
	Config route.Config
	text   string
}

func (r Routed) String() string { return route.Prefix + r.text }

// Kind implements Network.
func (r Routed) Kind() Kind {
	if r.Config.Private {
		return KindPrivate
	}
	return KindRouted
}

// At returns a private card's network with another address and the same options. A zero address is left for the cluster to choose.
func (r Routed) At(ip netip.Addr) Routed {
	parts := []string{route.Private}
	if r.Config.Addresses = nil; ip.IsValid() {
		parts, r.Config.Addresses = append(parts, ip.String()), []netip.Addr{ip}
	}
	for part := range strings.SplitSeq(r.text, ",") {
		if strings.Contains(part, "=") {
			parts = append(parts, part)
		}
	}
	r.text = strings.Join(parts, ",")
	return r
}

// OnTap returns the same network with the name of its tap. An empty name is left to follow from the addresses.
func (r Routed) OnTap(name string) Routed {
	parts := slices.DeleteFunc(strings.Split(r.text, ","), func(part string) bool { return strings.HasPrefix(part, "tap=") })
	if r.Config.Tap = ""; name != "" && name != r.Config.Device() {
		parts, r.Config.Tap = append(parts, "tap="+name), name
	}
	r.text = strings.Join(parts, ",")
	return r
}

// HasTap implements Network.
func (Routed) HasTap() bool { return true }

// Addresses implements Network.
func (r Routed) Addresses() []netip.Addr { return r.Config.Addresses }

// Announces implements Network.
func (r Routed) Announces() Announcement {
	if r.Config.Private {
		return Nothing
	}
	return OwnAddresses
}

// Paths implements Network.
func (r Routed) Paths() (list []Path) {
	for _, ip := range r.Addresses() {
		list = append(list, Path{Kind: client.KindUplink, Name: "for " + ip.String(), Address: ip.String()})
	}
	return list
}

// SignOfLife implements Network. The servers may share no LAN, so test frames would not do. A private guest serves
// the clients through other guests, so its servers need that sign too.
func (r Routed) SignOfLife() (s SignOfLife) {
	for _, ip := range r.Addresses() {
		s.PulsesToward = append(s.PulsesToward, ip.String())
	}
	return s
}
