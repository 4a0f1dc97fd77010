// SPDX-License-Identifier: Apache-2.0

// Package dhcp is the protocol of a DHCP server for IPv4 (RFC 2131). Its caller chooses the addresses: a switch has a pool with
// leases, and a routed card has one address.
package dhcp

import (
	"cmp"
	"encoding/binary"
	"net"
	"net/netip"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/insomniacslk/dhcp/iana"

	"tandem/internal/core/vswitch"
	"tandem/internal/machine/packet"
)

// Everybody is the broadcast address of any network.
var Everybody = netip.AddrFrom4([4]byte{255, 255, 255, 255})

// Request is a client's message. An address that it does not name is zero.
type Request struct {
	*dhcpv4.DHCPv4
	MAC    vswitch.MAC
	Has    netip.Addr // ciaddr
	Wants  netip.Addr // option 50, or else Has
	Server netip.Addr // option 54
}

// Parse reads a message of an Ethernet client. It refuses one that a relay has passed on.
func Parse(b []byte) (r Request, ok bool) {
	p, err := dhcpv4.FromBytes(b)
	if err != nil || p.OpCode != dhcpv4.OpcodeBootRequest || p.HWType != iana.HWTypeEthernet || len(p.ClientHWAddr) != len(r.MAC) || !p.GatewayIPAddr.IsUnspecified() {
		return r, false
	}
	has := addressOf(p.ClientIPAddr)
	return Request{p, vswitch.MAC(p.ClientHWAddr), has, cmp.Or(addressOf(p.RequestedIPAddress()), has), addressOf(p.ServerIdentifier())}, true
}

func addressOf(b net.IP) (ip netip.Addr) {
	if !b.IsUnspecified() {
		ip, _ = netip.AddrFromSlice(b.To4())
	}
	return ip
}

// AsksForAddress reports whether the message is a DHCPDISCOVER or a DHCPREQUEST.
func (r Request) AsksForAddress() bool {
	return r.MessageType() == dhcpv4.MessageTypeDiscover || r.MessageType() == dhcpv4.MessageTypeRequest
}

// IsRefused reports whether a client that may have ip insists on another address, such as its lease from another network.
func (r Request) IsRefused(ip netip.Addr) bool {
	return r.MessageType() == dhcpv4.MessageTypeRequest && (!ip.IsValid() || r.Wants != ip)
}

// Server is what a client is told besides its address.
type Server struct {
	Address           netip.Addr // of the server itself
	Router, Broadcast netip.Addr
	Bits              int // of the subnet
	DNS               []netip.Addr
	Domain            string // in which the client looks up short names; may be empty
	MTU               int    // in bytes

	LeaseTime             time.Duration
	RenewTime, RebindTime time.Duration // 0 leaves both to the client
	AlwaysBroadcasts      bool          // to a client that has no address yet, even if it does not ask for that
}

// Answer replies to a client that may have the address ip (§4.3). That is zero for a DHCPINFORM, and if there is none for the client.
// The reply's frame must go to the client's MAC address, because ARP may not find the client yet.
func (s Server) Answer(r Request, ip netip.Addr) packet.Datagram {
	p := &dhcpv4.DHCPv4{Options: dhcpv4.OptionsFromList(dhcpv4.OptServerIdentifier(s.Address.AsSlice()))}
	dhcpv4.WithReply(r.DHCPv4)(p)
	dhcpv4.WithOptionCopied(r.DHCPv4, dhcpv4.OptionClientIdentifier)(p) // RFC 6842
	kind, to := dhcpv4.MessageTypeNak, Everybody
	if !r.IsRefused(ip) {
		if kind = dhcpv4.MessageTypeAck; r.MessageType() == dhcpv4.MessageTypeDiscover {
			kind = dhcpv4.MessageTypeOffer
		}
		s.describe(p, ip)
		if r.Has.IsValid() {
			p.ClientIPAddr, to = r.ClientIPAddr, r.Has
		} else if ip.IsValid() && !r.IsBroadcast() && !s.AlwaysBroadcasts {
			to = ip
		}
	}
	p.UpdateOption(dhcpv4.OptMessageType(kind))
	return packet.Datagram{From: netip.AddrPortFrom(s.Address, dhcpv4.ServerPort), To: netip.AddrPortFrom(to, dhcpv4.ClientPort), Data: p.ToBytes()}
}

// describe adds the network to a reply, and the lease of ip unless that is zero.
func (s Server) describe(p *dhcpv4.DHCPv4, ip netip.Addr) {
	p.UpdateOption(dhcpv4.OptSubnetMask(net.CIDRMask(s.Bits, 32)))
	p.UpdateOption(dhcpv4.OptRouter(s.Router.AsSlice()))
	p.UpdateOption(dhcpv4.OptBroadcastAddress(s.Broadcast.AsSlice()))
	p.UpdateOption(dhcpv4.OptGeneric(dhcpv4.OptionInterfaceMTU, binary.BigEndian.AppendUint16(nil, uint16(s.MTU))))
	if len(s.DNS) > 0 {
		p.UpdateOption(dhcpv4.OptDNS(IPs(s.DNS)...))
	}
	if s.Domain != "" {
		p.UpdateOption(dhcpv4.OptDomainName(s.Domain))
	}
	if ip.IsValid() {
		p.YourIPAddr = ip.AsSlice()
		p.UpdateOption(dhcpv4.OptIPAddressLeaseTime(s.LeaseTime))
	}
	if ip.IsValid() && s.RenewTime > 0 {
		p.UpdateOption(dhcpv4.OptRenewTimeValue(s.RenewTime))
		p.UpdateOption(dhcpv4.OptRebindingTimeValue(s.RebindTime))
	}
}

// IPs converts addresses for the options of either version of DHCP.
func IPs(list []netip.Addr) (ips []net.IP) {
	for _, ip := range list {
		ips = append(ips, ip.AsSlice())
	}
	return ips
}
