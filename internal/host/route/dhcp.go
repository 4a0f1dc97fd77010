// SPDX-License-Identifier: Apache-2.0

package route

import (
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/insomniacslk/dhcp/dhcpv6"
	"github.com/insomniacslk/dhcp/iana"
	"golang.org/x/sys/unix"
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

func asIPs(list []netip.Addr) (ips []net.IP) {
	for _, ip := range list {
		ips = append(ips, ip.AsSlice())
	}
	return ips
}

// handleDHCP answers a datagram if it comes from a DHCP client, and reports whether it does.
func (g *gateway) handleDHCP(d datagram) bool {
	ip, has := g.own(d.to.Addr().Is4())
	switch is4 := d.to.Addr().Is4(); {
	case is4 && d.from.Port() == dhcpv4.ClientPort && d.to.Port() == dhcpv4.ServerPort:
		if request, err := dhcpv4.FromBytes(d.data); err == nil && has {
			g.lease4(request, ip)
		}
	case !is4 && d.to.Port() == dhcpv6.DefaultServerPort && d.to.Addr().IsMulticast():
		if request, err := dhcpv6.MessageFromBytes(d.data); err == nil && has {
			g.lease6(request, ip, d.from)
		}
	default:
		return false
	}
	return true
}

// lease4 answers a request (RFC 2131 §4.3).
func (g *gateway) lease4(request *dhcpv4.DHCPv4, ip netip.Addr) {
	router, server, kind := gateway4(ip), g.sender4(ip), dhcpv4.MessageTypeAck
	options := []dhcpv4.Modifier{dhcpv4.WithYourIP(ip.AsSlice()), dhcpv4.WithLeaseTime(uint32(leaseFor(request).Seconds())), dhcpv4.WithNetmask(net.CIDRMask(31, 32)),
		dhcpv4.WithRouter(router.AsSlice()), dhcpv4.WithGeneric(dhcpv4.OptionInterfaceMTU, be.AppendUint16(nil, uint16(g.MTU))),
		dhcpv4.WithOption(dhcpv4.OptRenewTimeValue(renewTime)), dhcpv4.WithOption(dhcpv4.OptRebindingTimeValue(rebindTime)),
		// A subnet of two addresses has no broadcast address of its own (RFC 3021 §2.2). Without this option, dhclient and dhcpcd take
		// the odd address for it, and Linux refuses that as a router.
		dhcpv4.WithOption(dhcpv4.OptBroadcastAddress(net.IPv4bcast))}
	if servers := ofFamily(g.nameServers(), true); len(servers) > 0 {
		options = append(options, dhcpv4.WithDNS(asIPs(servers)...))
	}
	holds := request.ClientIPAddr.Equal(ip.AsSlice())
	switch asked := request.MessageType(); {
	case asked == dhcpv4.MessageTypeDiscover:
		kind = dhcpv4.MessageTypeOffer
	case asked != dhcpv4.MessageTypeRequest:
		return
	case !holds && !request.RequestedIPAddress().Equal(ip.AsSlice()): // a lease from another network, or from before a change
		kind, options = dhcpv4.MessageTypeNak, nil
		if old, _ := netip.AddrFromSlice(request.ClientIPAddr.To4()); isRoutable(old) { // a client that renews listens only to the server of its lease
			server = g.sender4(old)
		}
	}
	reply, err := dhcpv4.NewReplyFromRequest(request, append(options, dhcpv4.WithMessageType(kind), dhcpv4.WithOption(dhcpv4.OptServerIdentifier(server.AsSlice())))...)
	if err != nil {
		return
	}
	to := netip.AddrFrom4([4]byte{255, 255, 255, 255})
	if holds {
		to, reply.ClientIPAddr = ip, ip.AsSlice()
	}
	g.reply(datagram{netip.AddrPortFrom(server, dhcpv4.ServerPort), netip.AddrPortFrom(to, dhcpv4.ClientPort), reply.ToBytes()}.frame(g.guest, GatewayMAC))
}

// leaseFor returns how long a lease lasts. BusyBox's client ignores the time for its renewal, and renews after half of the lease.
func leaseFor(request *dhcpv4.DHCPv4) time.Duration {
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
		reply.AddOption(dhcpv6.OptDNS(asIPs(servers)...))
	}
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
	g.reply(datagram{netip.AddrPortFrom(gateway6, dhcpv6.DefaultServerPort), client, reply.ToBytes()}.frame(g.guest, GatewayMAC))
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

// advertise tells a guest with IPv6 its router, and to ask DHCPv6 for its address (RFC 4861 §4.2).
func (g *gateway) advertise() {
	if _, has := g.own(false); !has {
		return
	}
	const managed = 0xc0
	lifetime := routerTime.Seconds()
	message := slices.Concat(be.AppendUint16([]byte{routerAdvertisement, 4: usualHops, managed}, uint16(lifetime)), make([]byte, 8),
		[]byte{optionSourceMAC, 1}, GatewayMAC[:], be.AppendUint32([]byte{optionMTU, 1, 0, 0}, uint32(g.MTU)))
	if servers := ofFamily(g.nameServers(), false); len(servers) > 0 {
		message = be.AppendUint32(append(message, optionDNS, byte(1+2*len(servers)), 0, 0), uint32(lifetime))
		for _, ip := range servers {
			message = append(message, ip.AsSlice()...)
		}
	}
	g.reply(Packet{gateway6, allNodes, unix.IPPROTO_ICMPV6, message}.frame(allNodesMAC, GatewayMAC))
}
