// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"encoding/binary"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/insomniacslk/dhcp/iana"

	"tandem/internal/core/vswitch"
)

const (
	leaseTime     = time.Hour
	offerTime     = 30 * time.Second // an address stays reserved for who was offered it
	declinedSpell = 10 * time.Minute

	askAtOnce = 16                     // addresses about which guests are asked before one is given
	askFor    = 200 * time.Millisecond // what they have to answer: also one between two primaries
)

// dhcp gives out the addresses of a subnet (RFC 2131). It is a function of
// messages, time and the file of its leases. Its memory is bounded by the subnet.
type dhcp struct {
	cfg  Config
	book leaseBook

	mu     sync.Mutex
	fixed  map[vswitch.MAC]netip.Addr
	taken  map[netip.Addr]bool // never in the pool: fixed, gateway, alias
	leases map[netip.Addr]lease
	byMAC  map[vswitch.MAC]netip.Addr // of leases
}

type lease struct {
	mac   vswitch.MAC // none: the address was declined
	until time.Duration
	told  time.Duration // what the file has as until
}

// tellAfter is how much longer a lease must be than the file says to be written again.
const tellAfter = leaseTime / 4

// dhcpReply is what the server says, and to which IP address.
type dhcpReply struct {
	to      netip.Addr
	message []byte
	leased  bool // ip is mac's from now on
	mac     vswitch.MAC
	ip      netip.Addr
}

func newDHCP(cfg Config, start time.Time) *dhcp {
	d := &dhcp{cfg: cfg, book: leaseBook{cfg.LeaseFile, start}, fixed: map[vswitch.MAC]netip.Addr{}, leases: map[netip.Addr]lease{},
		byMAC: map[vswitch.MAC]netip.Addr{}, taken: map[netip.Addr]bool{cfg.Gateway: true, cfg.HostAlias: true}}
	for _, l := range cfg.Leases {
		d.fixed[l.MAC] = l.IP
		d.taken[l.IP] = true
	}
	err := d.book.read(func(m vswitch.MAC, ip netip.Addr, until time.Duration) {
		if d.cfg.station(ip) {
			d.hold(m, ip, until)
		}
	})
	if err != nil {
		cfg.Log.Warn("switch: the saved DHCP leases were lost; guests that answer keep their addresses", "err", err)
	} else if PredatesAdmission(cfg.LeaseFile) {
		d.save()
	}
	return d
}

// dhcpMessage is a request, parsed.
type dhcpMessage struct {
	*dhcpv4.DHCPv4
	mac       vswitch.MAC
	ciaddr    netip.Addr
	requested netip.Addr // option 50
	server    netip.Addr // option 54
}

// parseDHCP takes requests from Ethernet clients that are not relayed.
func parseDHCP(b []byte) (m dhcpMessage, ok bool) {
	p, err := dhcpv4.FromBytes(b)
	if err != nil || p.OpCode != dhcpv4.OpcodeBootRequest || p.HWType != iana.HWTypeEthernet || len(p.ClientHWAddr) != len(m.mac) || !p.GatewayIPAddr.IsUnspecified() {
		return m, false
	}
	m = dhcpMessage{DHCPv4: p, mac: vswitch.MAC(p.ClientHWAddr)}
	m.ciaddr, _ = netip.AddrFromSlice(p.ClientIPAddr.To4())
	m.requested, _ = netip.AddrFromSlice(p.RequestedIPAddress().To4())
	m.server, _ = netip.AddrFromSlice(p.ServerIdentifier().To4())
	return m, m.mac != vswitch.MAC{}
}

// wants is the address that the client asks for, if any.
func (m dhcpMessage) wants() netip.Addr {
	if m.requested.IsValid() {
		return m.requested
	}
	return m.ciaddr
}

// answer is the server: §4.3 of the RFC, message by message.
func (d *dhcp) answer(now time.Duration, request []byte) (r dhcpReply, ok bool) {
	m, ok := parseDHCP(request)
	if !ok {
		return r, false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	switch m.MessageType() {
	case dhcpv4.MessageTypeDiscover:
		ip, ok := d.pick(now, m.mac, m.wants())
		if !ok {
			return r, false
		}
		d.hold(m.mac, ip, now+offerTime)
		return d.reply(m, dhcpv4.MessageTypeOffer, ip), true
	case dhcpv4.MessageTypeRequest:
		if m.server.IsValid() && m.server != d.cfg.Gateway {
			return r, false // the client took another server's offer
		}
		ip, ok := d.pick(now, m.mac, m.wants())
		if !ok || ip != m.wants() {
			return d.reply(m, dhcpv4.MessageTypeNak, netip.Addr{}), true
		}
		d.hold(m.mac, ip, now+leaseTime)
		d.tell(ip)
		r = d.reply(m, dhcpv4.MessageTypeAck, ip)
		r.leased, r.mac, r.ip = true, m.mac, ip
		return r, true
	case dhcpv4.MessageTypeDecline: // somebody else uses the address: leave it alone for a while
		if d.byMAC[m.mac] == m.requested {
			d.drop(m.mac)
			d.leases[m.requested] = lease{until: now + declinedSpell}
		}
	case dhcpv4.MessageTypeRelease:
		if d.byMAC[m.mac] == m.ciaddr {
			d.drop(m.mac)
		}
	case dhcpv4.MessageTypeInform:
		return d.reply(m, dhcpv4.MessageTypeAck, netip.Addr{}), true
	}
	return r, false
}

// pick chooses a client's address: the fixed one, the one it has, the one it
// wants if that is free, or the first that is. What somebody had gives way last.
func (d *dhcp) pick(now time.Duration, m vswitch.MAC, want netip.Addr) (netip.Addr, bool) {
	if ip, ok := d.fixed[m]; ok {
		return ip, true
	}
	if ip, ok := d.byMAC[m]; ok {
		return ip, true
	}
	if d.free(now, want) {
		return want, true
	}
	var old netip.Addr
	for ip := d.cfg.Subnet.Addr().Next(); d.cfg.station(ip); ip = ip.Next() {
		if _, had := d.leases[ip]; !had && !d.taken[ip] {
			return ip, true
		} else if had && d.free(now, ip) && (!old.IsValid() || d.leases[ip].until < d.leases[old].until) {
			old = ip
		}
	}
	return old, old.IsValid()
}

// doubtful are addresses that a client may get by a request and that somebody may have of
// whom nothing is known here: who has set it himself, or got it from a switch whose leases
// are lost. None if the client has its address already.
func (d *dhcp) doubtful(now time.Duration, request []byte) (list []netip.Addr) {
	m, ok := parseDHCP(request)
	if !ok || m.MessageType() != dhcpv4.MessageTypeDiscover && m.MessageType() != dhcpv4.MessageTypeRequest {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, ok := d.fixed[m.mac]; ok || d.byMAC[m.mac].IsValid() {
		return nil
	}
	if want := m.wants(); d.free(now, want) {
		list = append(list, want)
	}
	for ip := d.cfg.Subnet.Addr().Next(); d.cfg.station(ip) && len(list) < askAtOnce; ip = ip.Next() {
		if d.free(now, ip) {
			list = append(list, ip)
		}
	}
	return list
}

// inUse notes who was heard to have an address.
func (d *dhcp) inUse(now time.Duration, m vswitch.MAC, ip netip.Addr) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.free(now, ip) {
		d.leases[ip] = lease{mac: m, until: now + leaseTime}
		if !d.byMAC[m].IsValid() {
			d.byMAC[m] = ip
		}
	}
}

// tell writes the leases to their file if that says too little of one.
func (d *dhcp) tell(ip netip.Addr) {
	l, ok := d.leases[ip]
	if ok && l.until >= l.told+tellAfter {
		d.save()
	}
}

func (d *dhcp) save() {
	if err := d.book.write(d.leases); err != nil {
		d.cfg.Log.Warn("switch: DHCP leases can't be saved for the next start", "err", err)
	}
	for ip, l := range d.leases {
		l.told = l.until
		d.leases[ip] = l
	}
}

func (d *dhcp) free(now time.Duration, ip netip.Addr) bool {
	if !d.cfg.station(ip) || d.taken[ip] {
		return false
	}
	l, ok := d.leases[ip]
	return !ok || l.until < now
}

// hold notes a lease of the pool; whoever had the address before has it no more.
func (d *dhcp) hold(m vswitch.MAC, ip netip.Addr, until time.Duration) {
	if d.taken[ip] {
		return // fixed: nothing to note
	}
	old := d.leases[ip]
	if old.mac != m {
		if d.byMAC[old.mac] == ip {
			delete(d.byMAC, old.mac)
		}
		old = lease{}
	}
	d.leases[ip] = lease{m, max(until, old.until), old.told}
	d.byMAC[m] = ip
}

func (d *dhcp) drop(m vswitch.MAC) {
	delete(d.leases, d.byMAC[m])
	delete(d.byMAC, m)
}

// reply builds a message of a kind that gives ip, or none.
func (d *dhcp) reply(m dhcpMessage, kind dhcpv4.MessageType, ip netip.Addr) dhcpReply {
	gateway, to := d.cfg.Gateway.AsSlice(), broadcastAll
	p := dhcpv4.DHCPv4{OpCode: dhcpv4.OpcodeBootReply, HWType: m.HWType, TransactionID: m.TransactionID, Flags: m.Flags, ClientHWAddr: m.ClientHWAddr,
		Options: dhcpv4.OptionsFromList(dhcpv4.OptMessageType(kind), dhcpv4.OptServerIdentifier(gateway))}
	if ip.IsValid() {
		p.YourIPAddr, to = ip.AsSlice(), ip
		p.UpdateOption(dhcpv4.OptIPAddressLeaseTime(leaseTime))
	}
	if !m.ciaddr.IsUnspecified() && kind != dhcpv4.MessageTypeNak {
		p.ClientIPAddr, to = m.ClientIPAddr, m.ciaddr
	} else if m.IsBroadcast() {
		to = broadcastAll
	}
	if kind != dhcpv4.MessageTypeNak {
		p.UpdateOption(dhcpv4.OptSubnetMask(net.CIDRMask(d.cfg.Subnet.Bits(), 32)))
		p.UpdateOption(dhcpv4.OptRouter(gateway))
		p.UpdateOption(dhcpv4.OptDNS(gateway))
		p.UpdateOption(dhcpv4.OptBroadcastAddress(broadcast(d.cfg.Subnet).AsSlice()))
		p.UpdateOption(dhcpv4.OptGeneric(dhcpv4.OptionInterfaceMTU, binary.BigEndian.AppendUint16(nil, uint16(d.cfg.MTU))))
	}
	return dhcpReply{to: to, message: p.ToBytes()}
}
