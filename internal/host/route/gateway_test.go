// SPDX-License-Identifier: Apache-2.0

package route

import (
	"bytes"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/insomniacslk/dhcp/dhcpv6"
	"golang.org/x/sys/unix"

	"tandem/internal/core/vswitch"
	"tandem/internal/core/world"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

var _ world.Network = (*Port)(nil)

var (
	ip                             = netip.MustParseAddr
	guest4, guest6                 = ip("192.0.2.50"), ip("2001:db8::50")
	client4, client6               = ip("192.0.2.100"), ip("2001:db8::100")
	guestMAC, serverMAC, clientMAC = vswitch.MAC{2, 5: 0x50}, vswitch.MAC{2, 5: 1}, vswitch.MAC{2, 5: 100}
	pairs                          = map[netip.Addr]netip.Addr{guest4: client4, guest6: client6}
)

// bench is a gateway with both addresses, and what it has sent to its tap.
type bench struct {
	*gateway
	sent [][]byte
}

func newBench() *bench {
	b := &bench{}
	b.gateway = newGateway(Config{Addresses: []netip.Addr{guest4, guest6}, MTU: 1400, DNS: []netip.Addr{ip("192.0.2.53"), ip("2001:db8::53")}}, guestMAC,
		func(f event.Frame) { b.sent = append(b.sent, f.Data) })
	for _, a := range b.addresses {
		a.uplink.Store(&serverMAC)
	}
	return b
}

// says returns what a frame of the guest causes on the tap, and for the guest itself.
func (b *bench) says(frame []byte) (sent, replies [][]byte) {
	b.sent, b.replies = nil, nil
	b.fromGuest(event.Frame{Data: frame})
	return b.sent, b.replies
}

func (b *bench) gets(frame []byte) []byte {
	if f, ok := b.toGuest(event.Frame{Data: frame}); ok {
		return f.Data
	}
	return nil
}

func udp(from, to netip.Addr, port uint16, data []byte) packet.Datagram {
	return packet.Datagram{From: netip.AddrPortFrom(from, 1000), To: netip.AddrPortFrom(to, port), Data: data}
}

// A card's settings are read, or refused with their cause.
func TestParse(t *testing.T) {
	c, err := Parse("2001:db8::50,192.0.2.50,mtu=1400,dns=192.0.2.53")
	if err != nil || c.Addresses[0] != guest4 || c.Addresses[1] != guest6 || c.MTU != 1400 || len(c.DNS) != 1 || len(c.Device()) >= unix.IFNAMSIZ {
		t.Errorf("got %+v, %v", c, err)
	}
	for text, says := range map[string]string{
		"": "not an IP address", "mtu=1500": "is missing", "10.0.0.50/24": "route:10.0.0.50", "10.0.0.1,10.0.0.1": "twice", "db": "not an IP address",
		"127.0.0.1": "can't be routed", "169.254.169.254": "can't be routed", "fe80::1": "can't be routed", "::ffff:10.0.0.1": "can't be routed", "0.1.2.3": "can't be routed",
		"224.0.0.1": "can't be routed", "10.0.0.1,mtu=576": "1280", "10.0.0.1,bridge=br0": "unknown", "10.0.0.1" + strings.Repeat(",dns=10.0.0.2", 5): "too many",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%q: got %v, want %q", text, err, says)
		}
	}
}

// The guest sends only from its own addresses, and neither to a link-local address nor to a cloud's metadata.
func TestSourceFilter(t *testing.T) {
	for _, c := range []struct {
		from, to netip.Addr
		leaves   bool
	}{
		{guest4, client4, true}, {guest6, client6, true}, {guest4, gateway4(guest4), true},
		{client4, guest4, false}, {client6, guest6, false}, {ip("fe80::50"), client6, false},
		{guest4, ip("169.254.169.254"), false}, {guest6, ip("fd00:ec2::254"), false}, {guest4, ip("255.255.255.255"), false}, {guest6, vswitch.AllNodes.IP, false},
	} {
		frame := udp(c.from, c.to, 80, []byte("data")).Frame(GatewayMAC, guestMAC)
		before := bytes.Clone(frame)
		sent, _ := newBench().says(frame)
		if len(sent) > 0 != c.leaves || c.leaves && !bytes.Equal(sent[0][packet.EthernetLen:], frame[packet.EthernetLen:]) || !bytes.Equal(frame, before) {
			t.Errorf("from %v to %v: the tap gets %x", c.from, c.to, sent)
		}
	}
	redirect := packet.Message{From: guest6, To: client6, Protocol: unix.IPPROTO_ICMPV6, Payload: []byte{137, 39: 0}}.Frame(GatewayMAC, guestMAC)
	if sent, _ := newBench().says(redirect); len(sent) != 1 || sent[0][packet.EthernetLen+7] == packet.OnLinkHops {
		t.Errorf("the guest's packet looks like a neighbour's: %x", sent)
	}
}

// Each address answers by the way that its last packet from the network has taken.
func TestAnswersGoBack(t *testing.T) {
	b, entered := newBench(), Mark{Forwarded, IDOf("a")}
	for guest, client := range pairs {
		for _, step := range []struct {
			from vswitch.MAC
			want Mark
		}{{GatewayMAC, Mark{Way: Everywhere}}, {entered.MAC(), Mark{Through, IDOf("a")}}, {GatewayMAC, Mark{Through, IDOf("a")}}, {clientMAC, Mark{}}} {
			if got := b.gets(udp(client, guest, 80, nil).Frame(serverMAC, step.from)); vswitch.MAC(got) != guestMAC || vswitch.MAC(got[6:]) != GatewayMAC {
				t.Errorf("the guest gets %x", got)
			}
			if sent, _ := b.says(udp(guest, client, 80, nil).Frame(GatewayMAC, guestMAC)); vswitch.MAC(sent[0][6:]) != step.want.MAC() {
				t.Errorf("after a packet from %v, the answer of %v has the mark %x", step.from, guest, sent[0][6:12])
			}
		}
	}
}

// Only the guest's own answer makes the server answer the LAN or a probe. The server answers for no other address.
func TestGuestAnswersFirst(t *testing.T) {
	for guest, client := range pairs {
		b, asker := newBench(), vswitch.Station{MAC: clientMAC, IP: client}
		if b.gets(asker.Ask(vswitch.Station{MAC: serverMAC, IP: guest})) == nil || b.gets(asker.Ask(vswitch.Station{MAC: serverMAC, IP: guest.Next()})) != nil || len(b.sent) > 0 {
			t.Errorf("%v: the wrong questions reach the guest, or the gateway answers by itself", guest)
		}
		if sent, _ := b.says(vswitch.Station{MAC: guestMAC, IP: guest}.Answer(asker, 0)); len(sent) != 1 || !bytes.Equal(sent[0], vswitch.Station{MAC: serverMAC, IP: guest}.Answer(asker, 0)) {
			t.Errorf("%v: the LAN gets %x", guest, sent)
		}
		if sent, _ := b.says(vswitch.Station{MAC: guestMAC, IP: guest.Next()}.Answer(asker, 0)); len(sent) != 0 {
			t.Errorf("the guest speaks for %v", guest.Next())
		}
		if b.gets(vswitch.Station{MAC: clientMAC, IP: guest}.Announce()) != nil {
			t.Errorf("%v: the guest hears its successor's announcement", guest)
		}

		question := b.gets(udp(client, guest, ProbePort, newProbe(probeRequest, 1000)).Frame(serverMAC, clientMAC))
		sent, _ := b.says(vswitch.Station{MAC: guestMAC, IP: guest}.Answer(vswitch.Station{MAC: vswitch.MAC(question[6:]), IP: client}, 0))
		p, _ := packet.InFrame(sent[0])
		if d, _ := p.Datagram(); len(sent) != 1 || p.To != client || len(d.Data) != 1000 || b.gets(udp(client, guest, ProbePort, d.Data).Frame(serverMAC, clientMAC)) != nil {
			t.Errorf("%v: a probe is answered with %x, or its answer is answered", guest, sent)
		}
	}
	if sent, _ := newBench().says(vswitch.Announce(guestMAC)); len(sent) != 2 || vswitch.MAC(sent[0][6:]) != serverMAC || vswitch.MAC(sent[1][6:]) != serverMAC {
		t.Errorf("a new primary announces %x", sent)
	}
}

// The gateway answers for every address but the guest's own, so the guest sees no conflict.
func TestGatewayIsEveryNeighbour(t *testing.T) {
	for guest, client := range pairs {
		self := vswitch.Station{MAC: guestMAC, IP: guest}
		if sent, replies := newBench().says(self.Ask(vswitch.Station{MAC: vswitch.Broadcast, IP: client})); len(sent) != 0 || len(replies) != 1 || vswitch.MAC(replies[0][6:]) != GatewayMAC {
			t.Errorf("a question for %v causes %x and %x", client, sent, replies)
		}
		if _, replies := newBench().says(self.Ask(vswitch.Station{MAC: vswitch.Broadcast, IP: guest})); len(replies) != 0 {
			t.Errorf("the gateway claims %v", guest)
		}
	}
}

// A guest that takes its IPv6 address learns its router at once, even if it has lost its link-local address and can't ask.
func TestRouterFollowsAddress(t *testing.T) {
	_, replies := newBench().says(vswitch.Station{MAC: guestMAC, IP: netip.IPv6Unspecified()}.Ask(vswitch.Station{MAC: vswitch.AllNodes.MAC, IP: guest6}))
	if len(replies) != 1 || replies[0][packet.EthernetLen+packet.IPv6Len] != 134 {
		t.Errorf("the guest gets %x", replies)
	}
}

func dataOf(t *testing.T, replies [][]byte) []byte {
	t.Helper()
	if len(replies) != 1 {
		t.Fatalf("got %d replies", len(replies))
	}
	p, _ := packet.InFrame(replies[0])
	d, _ := p.Datagram()
	return d.Data
}

func dhcp4(kind dhcpv4.MessageType, wanted netip.Addr) []byte {
	m, _ := dhcpv4.New(dhcpv4.WithMessageType(kind), dhcpv4.WithOption(dhcpv4.OptRequestedIPAddress(wanted.AsSlice())))
	return packet.Datagram{From: netip.MustParseAddrPort("0.0.0.0:68"), To: netip.MustParseAddrPort("255.255.255.255:67"), Data: m.ToBytes()}.Frame(vswitch.Broadcast, guestMAC)
}

func dhcp6(kind dhcpv6.MessageType, has netip.Addr) []byte {
	m, _ := dhcpv6.NewSolicit(net.HardwareAddr(guestMAC[:]), dhcpv6.WithIANA(dhcpv6.OptIAAddress{IPv6Addr: has.AsSlice()}))
	m.MessageType = kind
	return packet.Datagram{From: netip.MustParseAddrPort("[fe80::50]:546"), To: netip.MustParseAddrPort("[ff02::1:2]:547"), Data: m.ToBytes()}.Frame(vswitch.AllNodes.MAC, guestMAC)
}

// DHCP gives the card's address, and takes away one that the guest has from another network.
func TestDHCP(t *testing.T) {
	for _, c := range []struct {
		ask, want dhcpv4.MessageType
		wanted    netip.Addr
	}{{dhcpv4.MessageTypeDiscover, dhcpv4.MessageTypeOffer, client4}, {dhcpv4.MessageTypeRequest, dhcpv4.MessageTypeAck, guest4}, {dhcpv4.MessageTypeRequest, dhcpv4.MessageTypeNak, client4}} {
		_, replies := newBench().says(dhcp4(c.ask, c.wanted))
		m, err := dhcpv4.FromBytes(dataOf(t, replies))
		if err != nil || m.MessageType() != c.want || c.want != dhcpv4.MessageTypeNak && (!m.YourIPAddr.Equal(guest4.AsSlice()) || m.Router()[0].String() != "192.0.2.51" || len(m.DNS()) != 1) {
			t.Errorf("%v: got %v, %v", c.ask, m.Summary(), err)
		}
	}
	_, replies := newBench().says(dhcp4(dhcpv4.MessageTypeDiscover, guest4))
	if m, err := dhcpv4.FromBytes(dataOf(t, replies)); err != nil || !m.BroadcastAddress().Equal(net.IPv4bcast) {
		t.Errorf("a client may take the router's address for its broadcast address: %v, %v", m.Summary(), err)
	}
	_, replies = newBench().says(dhcp6(dhcpv6.MessageTypeRebind, client6))
	m, err := dhcpv6.MessageFromBytes(dataOf(t, replies))
	if err != nil {
		t.Fatal(err)
	}
	if got := m.Options.OneIANA().Options.Addresses(); len(got) != 2 || !got[0].IPv6Addr.Equal(guest6.AsSlice()) || got[0].ValidLifetime == 0 || got[1].ValidLifetime != 0 {
		t.Errorf("got %v", m.Summary())
	}
}

// No frame from the guest or the network makes the gateway panic, grow, or send from an address that is not the guest's.
func FuzzGateway(f *testing.F) {
	for guest, client := range pairs {
		f.Add(udp(client, guest, ProbePort, newProbe(probeRequest, 0)).Frame(serverMAC, clientMAC), vswitch.Station{MAC: guestMAC, IP: guest}.Answer(vswitch.Station{MAC: Mark{Way: probing}.MAC(), IP: client}, 0))
		f.Add(vswitch.Station{MAC: clientMAC, IP: client}.Ask(vswitch.Station{MAC: serverMAC, IP: guest}), udp(guest, client, 80, nil).Frame(GatewayMAC, guestMAC))
	}
	f.Add([]byte{}, dhcp4(dhcpv4.MessageTypeRequest, guest4))
	f.Add([]byte{}, dhcp6(dhcpv6.MessageTypeSolicit, client6))
	f.Fuzz(func(t *testing.T, in, out []byte) {
		b := newBench()
		b.gets(in)
		sent, replies := b.says(out)
		for _, frame := range sent {
			p, _ := packet.InFrame(frame)
			if a, _ := parseARP(frame); !b.Has(p.From) && !b.Has(a.Sender.IP) {
				t.Errorf("the tap gets %x", frame)
			}
		}
		if len(sent)+len(replies) > 2 {
			t.Errorf("one frame causes %d", len(sent)+len(replies))
		}
	})
}
