// SPDX-License-Identifier: Apache-2.0

package route

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"golang.org/x/sys/unix"

	"tandem/internal/core/drops"
	"tandem/internal/core/vswitch"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

func parsed(t *testing.T, text string) Config {
	t.Helper()
	c, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// Addresses keep their order, each prefix gets an address that stands for it, and the text of the result is read as the same settings.
func TestParseSeveral(t *testing.T) {
	for text, want := range map[string]string{
		"2001:db8::9,192.0.2.9,192.0.2.3/32":       "192.0.2.9,192.0.2.3,2001:db8::9",
		"2001:db8:1::/64,203.0.113.8/29,192.0.2.9": "192.0.2.9,203.0.113.9,2001:db8:1::1,2001:db8:1::/64,203.0.113.8/29",
		"2001:db8:1::/64,2001:db8:1::80,mtu=1400":  "2001:db8:1::80,2001:db8:1::/64,mtu=1400",
		"private,10.237.0.9,tap=tandem-0123abcd":   "private,10.237.0.9,tap=tandem-0123abcd",
	} {
		if got := parsed(t, text).String(); got != want || parsed(t, got).String() != want {
			t.Errorf("%s is read as %s", text, got)
		}
	}
	var many []string
	for i := range maxAddresses + 1 {
		many = append(many, fmt.Sprintf("10.0.%d.0/24", i))
	}
	for text, says := range map[string]string{
		"0.0.0.0/0": "too large", "10.0.0.0/8": "too large", "2001:db8::/32": "too large", "10.0.0.0/33": "not a prefix", "fe80::/64": "can't be routed",
		"10.0.0.0/24,10.0.0.8/29": "overlaps", "private,10.0.0.0/24": "one IPv4", "private,10.0.0.2,10.0.0.3": "one IPv4", "10.0.0.2,tap=eth0": "leave out tap=",
		strings.Join(many, ","): "room for 16", strings.ReplaceAll(strings.Join(many, ","), "0/24", "9"): "room for 16",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%q: got %v, want %q", text, err, says)
		}
	}
	if got := parsed(t, "192.0.2.50,2001:db8::50").Device(); got != TapName("[192.0.2.50 2001:db8::50]") {
		t.Errorf("a daemon of release 0.10 would not find the tap %s", got)
	}
}

// changeable is a port without a tap.
func changeable(b *bench) *Port {
	p := &Port{gateway: b.gateway, device: b.Device(), wanted: b.Config}
	p.layout.Store(b.layout)
	return p
}

func change(t *testing.T, p *Port, text string) {
	t.Helper()
	if err := p.Configure(parsed(t, text+",tap="+p.device)); err != nil {
		t.Fatal(err)
	}
	p.adopt()
}

// A new address and a prefix work at once, and a dropped one ends. An address that stays still answers by the way that its clients take.
func TestChangedAddresses(t *testing.T) {
	b, entered := newBench(), Mark{Forwarded, IDOf("a")}
	p := changeable(b)
	b.gets(udp(client4, guest4, 80, nil).Frame(serverMAC, entered.MAC()))
	change(t, p, "192.0.2.50,192.0.2.60,2001:db8:1::/64")
	if sent, _ := b.says(udp(guest4, client4, 80, nil).Frame(GatewayMAC, guestMAC)); len(sent) != 1 || vswitch.MAC(sent[0][6:]) != (Mark{Through, IDOf("a")}).MAC() {
		t.Errorf("the old address sends %x", sent)
	}
	for text, works := range map[string]bool{"192.0.2.60": true, "2001:db8:1::abcd": true, "192.0.2.61": false, "2001:db8::50": false, "2001:db8:2::1": false} {
		client := client6
		if ip(text).Is4() {
			client = client4
		}
		sent, _ := b.says(udp(ip(text), client, 80, nil).Frame(GatewayMAC, guestMAC))
		if got := b.gets(udp(client, ip(text), 80, nil).Frame(serverMAC, clientMAC)); len(sent) > 0 != works || got != nil != works {
			t.Errorf("%s: the tap gets %x, and the guest %x", text, sent, got)
		}
	}
	if sent, _ := b.says(udp(ip("2001:db8:1::1"), ip("2001:db8:1::2"), 80, nil).Frame(GatewayMAC, guestMAC)); len(sent) > 0 {
		t.Error("a packet for the guest's own prefix would come back to it")
	}
	if p.Configure(parsed(t, "192.0.2.70")) == nil {
		t.Error("the port takes the settings of a card with another tap")
	}
}

// A client that renews the lease of a replaced address is refused by the server that it knows.
func TestRenewalAfterChange(t *testing.T) {
	b := newBench()
	change(t, changeable(b), "192.0.2.70")
	request, err := dhcpv4.New(dhcpv4.WithMessageType(dhcpv4.MessageTypeRequest), dhcpv4.WithClientIP(guest4.AsSlice()))
	if err != nil {
		t.Fatal(err)
	}
	server := netip.AddrPortFrom(gateway4(guest4), dhcpv4.ServerPort)
	_, replies := b.says(packet.Datagram{From: netip.AddrPortFrom(guest4, dhcpv4.ClientPort), To: server, Data: request.ToBytes()}.Frame(GatewayMAC, guestMAC))
	p, _ := packet.InFrame(replies[0])
	d, _ := p.Datagram()
	if reply, err := dhcpv4.FromBytes(d.Data); err != nil || reply.MessageType() != dhcpv4.MessageTypeNak || reply.ServerIdentifier().String() != server.Addr().String() {
		t.Errorf("the answer is %v, %v", reply, err)
	}
}

// The MTU follows the settings, as far as the guest's driver accepts it.
func TestChangedMTU(t *testing.T) {
	for _, c := range []struct {
		driver int
		option string
		want   int
	}{{0, "", 1500}, {0, ",mtu=1300", 1300}, {0, ",mtu=9000", 9000}, {1400, "", 1400}, {1400, ",mtu=1300", 1300}, {9000, "", 1500}} {
		p := changeable(newBench())
		p.LimitMTU(c.driver)
		if change(t, p, "192.0.2.50"+c.option); p.gateway.MTU != c.want {
			t.Errorf("%+v: the MTU is %d", c, p.gateway.MTU)
		}
	}
}

// A packet above the MTU is counted and answered with the MTU. So is a large TCP segment whose pieces would be above it.
func TestTooBig(t *testing.T) {
	for guest, client := range pairs {
		b, head := newBench(), len(udp(guest, client, 80, nil).Frame(GatewayMAC, guestMAC))-packet.UDPLen
		sized := func(size int) []byte {
			return udp(guest, client, 80, make([]byte, size+packet.EthernetLen-head-packet.UDPLen)).Frame(GatewayMAC, guestMAC)
		}
		if sent, replies := b.says(sized(b.MTU)); len(sent) != 1 || len(replies) != 0 {
			t.Errorf("%v: a packet of the MTU does not leave", guest)
		}
		sent, replies := b.says(sized(b.MTU + 1))
		if len(sent) != 0 || len(replies) != 1 || b.dropped.Totals()[0].Reason != drops.TooBig {
			t.Fatalf("%v: a larger packet causes %x and %x", guest, sent, replies)
		}
		if p, _ := packet.InFrame(replies[0]); p.To != guest || p.Protocol != unix.IPPROTO_ICMP && p.Protocol != unix.IPPROTO_ICMPV6 || int(be.Uint32(p.Payload()[4:])) != b.MTU {
			t.Errorf("%v: the guest gets %+v", guest, p)
		}
		segment := event.Frame{Data: sized(20000), Offload: event.Offload{GSOType: packet.GSONone + 1, CsumStart: uint16(head), GSOSize: 1000}}
		if segment.Data[head+12] = 8 << 4; sizeOnWire(segment) != head-packet.EthernetLen+32+1000 {
			t.Errorf("%v: the pieces of a segment have %d bytes", guest, sizeOnWire(segment))
		}
	}
}

// A card may have both addresses of a subnet of two, so its guest has the address of its own gateway. The guest still finds the gateway, and
// gets DHCP and ICMP from an address that it does not have. Linux would drop a packet from one of its own.
func TestGuestHasAddressOfGateway(t *testing.T) {
	router := gateway4(guest4)
	for _, card := range []string{"192.0.2.50,192.0.2.51", "192.0.2.50,192.0.2.48/29"} {
		b := newBench()
		change(t, changeable(b), card)
		for _, c := range []struct {
			from, target netip.Addr
			answered     bool
		}{{guest4, router, true}, {router, router, true}, {netip.IPv4Unspecified(), router, false}, {guest4, guest4, false}} {
			if _, replies := b.says(vswitch.Station{MAC: guestMAC, IP: c.from}.AskAll(c.target)); len(replies) > 0 != c.answered {
				t.Errorf("%s: %v asks for %v, and gets %x", card, c.from, c.target, replies)
			}
		}
		request, err := dhcpv4.New(dhcpv4.WithMessageType(dhcpv4.MessageTypeRequest), dhcpv4.WithClientIP(guest4.AsSlice()))
		if err != nil {
			t.Fatal(err)
		}
		renewal := packet.Datagram{From: netip.AddrPortFrom(guest4, dhcpv4.ClientPort), To: netip.MustParseAddrPort("255.255.255.255:67"), Data: request.ToBytes()}
		for _, d := range []packet.Datagram{renewal, udp(guest4, client4, 80, make([]byte, b.MTU))} {
			_, replies := b.says(d.Frame(GatewayMAC, guestMAC))
			if p, _ := packet.InFrame(replies[0]); b.Owns(p.From) {
				t.Errorf("%s: the answer to a packet for %v comes from %v", card, d.To, p.From)
			}
		}
	}
}

// An ICMP error about a late reply to a probe stays with the gateway, and one about a packet of the guest reaches it.
func TestErrorAboutProbe(t *testing.T) {
	for guest, client := range pairs {
		for data, reaches := range map[string]bool{string(newProbe(probeReply, 0)): false, "a datagram of the guest": true} {
			failure := packet.Message{From: client, To: guest, Protocol: unix.IPPROTO_ICMP, Payload: []byte{3, 3, 7: 0}}
			if guest.Is6() {
				failure.Protocol, failure.Payload = unix.IPPROTO_ICMPV6, []byte{1, 4, 7: 0}
			}
			failure.Payload = append(failure.Payload, udp(guest, client, 40000, []byte(data)).Frame(clientMAC, serverMAC)[packet.EthernetLen:]...)
			if got := newBench().gets(failure.Frame(serverMAC, clientMAC)); got != nil != reaches {
				t.Errorf("%v, %q: the guest gets %x", guest, data, got)
			}
		}
	}
}
