// SPDX-License-Identifier: Apache-2.0

// Package tunnel carries the packets of routed guests between the servers, over QUIC (RFC 9000).
//
//	filters ══ tap ── tunnel process ┄┄ UDP ┄┄ tunnel process ── tap ══ filters
//	                        │ Config, once a second
//	                      daemon
//
// Each server has one tunnel process (server.go). Its daemon starts it (process.go), and it outlives the daemon like a replica. It
// runs in a sandbox, with only the tap and its two sockets. The servers know each other by their machine keys, which no renewal or rotation changes.
//
// A frame that fits into a datagram (RFC 9221) travels in one. It is never repeated, and waits for no other frame. A larger frame
// travels in the stream of its flow, and QUIC lets the streams take turns (link.go).
//
// # Why QUIC, and not WireGuard?
//
// WireGuard would cost the guest some of its MTU, or need IP fragments, which many providers drop. It would also need keys of its own, and
// a large TCP segment would reach the next guest as 45 frames.
package tunnel

import (
	"net/netip"

	"tandem/internal/core/vswitch"
	"tandem/internal/host/route"
	"tandem/internal/host/tap"
)

// Port is the tunnel's UDP port. It is the last of those that the servers keep open for their replicas.
const Port = 7999

// Device is the tap at which a server's filters hand over the frames for other servers, and get theirs. Each frame begins with virtio's
// net header, so a large TCP segment crosses the tunnel in one piece. The device exists only while the cluster has a routed card.
var Device = tap.Config{Name: "tandem-tunnel", MAC: route.GatewayMAC}

// MaxFrame is the size of the largest frame that passes the Device, with its header.
const MaxFrame = tap.HeaderLen + vswitch.MaxFrame

// Config is what a daemon tells its tunnel process.
type Config struct {
	Self   string // the name of this server
	Key    []byte // the seed of its machine key
	Peers  []Peer
	Guests []Guest
}

// Peer is another server.
type Peer struct {
	Name    string
	Address netip.AddrPort // zero if it is not known
	Key     string         // its public machine key, in hexadecimal
}

// Guest is an address or a prefix of a routed card.
type Guest struct {
	Range    netip.Prefix
	Copies   []string // the other servers that have a copy of the VM
	Private  bool
	Filtered bool // the network may accept the address as a source from only one server
}
