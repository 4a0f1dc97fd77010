// SPDX-License-Identifier: Apache-2.0

// Package route is the network card whose guest is reached by its IP addresses alone (design §7). The guest's MAC address
// never leaves its server, so the servers need no bridge and no common LAN.
//
//	network ── uplink ══ filter ══ tap ── gateway ── guest        the primary's server
//	                       ║
//	                    endpoint ┄┄ tunnel ┄┄ endpoint ══ filter ══ uplink        any other server
//
// The gateway is part of the replica, and is all that the guest sees of the network: it answers ARP, neighbour discovery, DHCP
// and DNS, and passes IP packets on unchanged. It keeps no state that a connection needs, so the next primary's gateway can start
// empty. The daemon installs the filters (package datapath) and starts the tunnel (package tunnel), which they reach through a tap
// called the tunnel endpoint.
//
// Only the primary's tap has a carrier, and the filters deliver to the tap that has one. So a failover needs no daemon and no
// privileges.
//
// The gateway never answers for the guest by itself. The LAN's ARP requests and the daemons' probes go to the guest, and the
// gateway only rewrites the answers. Those answers are outputs, so the Output Rule keeps an old primary from attracting the
// address's traffic again. The same holds for the reminders with which a primary keeps announcing the address (reminders.go).
//
// # Why are the resolver and the NAT in the replica?
//
// In the daemon they would stop with each upgrade, and a guest's packets would be parsed by a TCP/IP stack that runs as
// root. The kernel's NAT needs forwarding and connection tracking, which a routed card does without. The filter, not
// the gateway, decides which packets are for the NAT, because a new primary must never reset a connection between two
// guests.
package route

import (
	"crypto/sha256"
	"net/netip"

	"tandem/internal/core/vswitch"
)

// Mark says where a frame comes from or goes to inside a server. It is written into the frame's source MAC address,
// which has no other use between the gateway, the filters and the tunnel.
type Mark struct {
	Way    Way
	Server ServerID // of Forwarded and Through
}

// Way is the kind of a Mark.
type Way byte

const (
	Local      Way = iota // from this server or one of its guests, and leaves by this server's routes
	Forwarded             // has entered at another server
	Through               // leaves through another server
	Everywhere            // leaves here, and also through the other servers if the network may insist on one of them
	Returned              // has reached a primary that has handed over, and goes on to its successor
	Passed                // comes from a guest on another server, and says nothing about the network
	probing               // is the gateway's question to the guest, for a probe
	reminding             // is its question before it announces the guest again
	Refused               // is a packet of the guest that its tap's filter has sent back, so that the gateway counts it
)

// ServerID stands for a server's name in a Mark.
type ServerID [2]byte

// IDOf returns the ID of the server with a name.
func IDOf(server string) ServerID {
	sum := sha256.Sum256([]byte(server))
	return ServerID(sum[:])
}

// MAC encodes the mark.
func (m Mark) MAC() vswitch.MAC {
	return vswitch.MAC{0xfe, 't', 'd', byte(m.Way), m.Server[0], m.Server[1]}
}

// MarkOf decodes a MAC address. It reports false for that of a real machine.
func MarkOf(mac vswitch.MAC) (Mark, bool) {
	m := Mark{Way(mac[3]), ServerID(mac[4:])}
	return m, m.MAC() == mac
}

// GatewayMAC is the address of the guest's gateway, and of each tap and tunnel endpoint.
var GatewayMAC = Mark{}.MAC()

// gateway6 is the IPv6 address of the guest's gateway.
var gateway6 = netip.MustParseAddr("fe80::1")

// gateway4 is the IPv4 address of the gateway: the other one of the guest's /31 (RFC 3021). Many DHCP clients refuse a router
// outside their subnet. The gateway only answers ARP for it, so a real machine with that address stays reachable.
func gateway4(guest netip.Addr) netip.Addr {
	b := guest.As4()
	b[3] ^= 1
	return netip.AddrFrom4(b)
}

// sender4 is the source of the gateway's DHCP and ICMP messages. The card may have the gateway's address too, and a guest drops
// packets that come from its own addresses.
func (c Config) sender4(guest netip.Addr) netip.Addr {
	if router := gateway4(guest); !c.Owns(router) {
		return router
	}
	return netip.AddrFrom4([4]byte{169, 254, 0, 1})
}
