// SPDX-License-Identifier: Apache-2.0

package route

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/insomniacslk/dhcp/dhcpv6"
	"github.com/insomniacslk/dhcp/iana"
	"github.com/insomniacslk/dhcp/rfc1035label"

	"tandem/internal/core/vswitch"
	"tandem/internal/machine/packet"
	"tandem/internal/services/dhcp"
)

// The gateway tells the guest its addresses. The card has them, so the gateway keeps no leases.
const (
	leaseTime = 24 * time.Hour
	// renewTime is how soon the guest learns of a change of its card.
	renewTime  = 5 * time.Minute
	rebindTime = 8 * time.Minute
	// routerTime is the longest that a router may advertise (RFC 4861 §6.2.1).
	routerTime     = 9000 * time.Second
	advertiseEvery = 10 * time.Minute
)

// own returns the guest's first address of one family.
func (c Config) own(is4 bool) (netip.Addr, bool) {
	if list := ofFamily(c.Addresses, is4); len(list) > 0 {
		return list[0], true
	}
	return netip.Addr{}, false
}

func ofFamily(list []netip.Addr, is4 bool) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(list), func(ip netip.Addr) bool { return ip.Is4() != is4 })
}

// handleDHCP answers a datagram if it comes from a DHCP client, and reports whether it does.
func (g *gateway) handleDHCP(d packet.Datagram) bool {
	ip, has := g.own(d.To.Addr().Is4())
	switch is4 := d.To.Addr().Is4(); {
	case is4 && d.From.Port() == dhcpv4.ClientPort && d.To.Port() == dhcpv4.ServerPort:
		if request, ok := dhcp.Parse(d.Data); ok && has && request.AsksForAddress() {
			g.lease4(request, ip)
		}
	case !is4 && d.To.Port() == dhcpv6.DefaultServerPort && d.To.Addr().IsMulticast():
		if request, err := dhcpv6.MessageFromBytes(d.Data); err == nil && has {
			g.lease6(request, ip, d.From)
		}
	default:
		return false
	}
	return true
}

// lease4 answers a client that asks for an address.
func (g *gateway) lease4(request dhcp.Request, ip netip.Addr) {
	s := dhcp.Server{Address: g.sender4(ip), Router: gateway4(ip), Bits: 31, DNS: ofFamily(g.nameServers(), true), Domain: domain, MTU: g.MTU,
		LeaseTime: leaseFor(request), RenewTime: renewTime, RebindTime: rebindTime, AlwaysBroadcasts: true,
		// A subnet of two addresses has no broadcast address of its own (RFC 3021 §2.2). Without this option, dhclient and dhcpcd take
		// the odd address for it, and Linux refuses that as a router.
		Broadcast: dhcp.Everybody}
	if request.IsRefused(ip) && isRoutable(request.Has) { // a client that renews a lease from before a change listens only to the server of that lease
		s.Address = g.sender4(request.Has)
	}
	g.reply(s.Answer(request, ip).Frame(g.guest, GatewayMAC))
}

// leaseFor returns how long a lease lasts. BusyBox's client ignores the time for its renewal, and renews after half of the lease.
func leaseFor(request dhcp.Request) time.Duration {
	if strings.HasPrefix(request.ClassIdentifier(), "udhcp ") {
		return 2 * renewTime
	}
	return leaseTime
}

// lease6 answers a request (RFC 8415 §18.3).
func (g *gateway) lease6(request *dhcpv6.Message, ip netip.Addr, client netip.AddrPort) {
	const longestID = 130 // RFC 8415 §11.1
	id := request.Options.ClientID()
	if id == nil || len(id.ToBytes()) > longestID {
		return
	}
	reply := &dhcpv6.Message{MessageType: dhcpv6.MessageTypeReply, TransactionID: request.TransactionID}
	reply.AddOption(dhcpv6.OptClientID(id))
	reply.AddOption(dhcpv6.OptServerID(&dhcpv6.DUIDLL{HWType: iana.HWTypeEthernet, LinkLayerAddr: GatewayMAC[:]}))
	if servers := ofFamily(g.nameServers(), false); len(servers) > 0 {
		reply.AddOption(dhcpv6.OptDNS(dhcp.IPs(servers)...))
	}
	reply.AddOption(dhcpv6.OptDomainSearchList(&rfc1035label.Labels{Labels: []string{domain}}))
	wanted := request.Options.OneIANA()
	var stale []*dhcpv6.OptIAAddress // from another network
	if wanted != nil {
		stale = slices.DeleteFunc(wanted.Options.Addresses(), func(a *dhcpv6.OptIAAddress) bool { return a.IPv6Addr.Equal(ip.AsSlice()) })
	}
	switch request.MessageType {
	case dhcpv6.MessageTypeSolicit:
		reply.MessageType = dhcpv6.MessageTypeAdvertise
		reply.AddOption(&dhcpv6.OptionGeneric{OptionCode: dhcpv6.OptionPreference, OptionData: []byte{255}}) // the client waits for no other server
		fallthrough
	case dhcpv6.MessageTypeRequest, dhcpv6.MessageTypeRenew, dhcpv6.MessageTypeRebind:
		if wanted != nil {
			reply.AddOption(leaseOf(wanted.IaId, ip, stale))
		}
	case dhcpv6.MessageTypeConfirm:
		status := &dhcpv6.OptStatusCode{StatusCode: iana.StatusSuccess}
		if len(stale) > 0 {
			status.StatusCode = iana.StatusNotOnLink
		}
		reply.AddOption(status)
	default:
	}
	g.reply(packet.Datagram{From: netip.AddrPortFrom(gateway6, dhcpv6.DefaultServerPort), To: client, Data: reply.ToBytes()}.Frame(g.guest, GatewayMAC))
}

// leaseOf gives a client its address, and takes a stale one away.
func leaseOf(id [4]byte, ip netip.Addr, stale []*dhcpv6.OptIAAddress) *dhcpv6.OptIANA {
	lease := &dhcpv6.OptIANA{IaId: id, T1: renewTime, T2: rebindTime}
	lease.Options.Add(&dhcpv6.OptIAAddress{IPv6Addr: ip.AsSlice(), PreferredLifetime: leaseTime, ValidLifetime: leaseTime})
	if len(stale) > 0 {
		lease.Options.Add(&dhcpv6.OptIAAddress{IPv6Addr: stale[0].IPv6Addr})
	}
	return lease
}

// advertise tells a guest with IPv6 its router, and to ask DHCPv6 for its address (RFC 4861 §4.2, RFC 8106 §5.1).
func (g *gateway) advertise() {
	if _, has := g.own(false); !has {
		return
	}
	const routerAdvertisement, managed, optionMTU, optionDNS = 134, 0xc0, 5, 25
	lifetime := routerTime.Seconds()
	message := slices.Concat(be.AppendUint16([]byte{routerAdvertisement, 4: packet.UsualHops, managed}, uint16(lifetime)), make([]byte, 8),
		[]byte{vswitch.OptionSourceMAC, 1}, GatewayMAC[:], be.AppendUint32([]byte{optionMTU, 1, 0, 0}, uint32(g.MTU)))
	if servers := ofFamily(g.nameServers(), false); len(servers) > 0 {
		message = be.AppendUint32(append(message, optionDNS, byte(1+2*len(servers)), 0, 0), uint32(lifetime))
		for _, ip := range servers {
			message = append(message, ip.AsSlice()...)
		}
	}
	g.reply(vswitch.Station{MAC: GatewayMAC, IP: gateway6}.ICMPv6To(vswitch.AllNodes, message))
}
