// SPDX-License-Identifier: Apache-2.0

package route

import (
	"bytes"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sys/unix"

	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

func question(t *testing.T, name string, kind dnsmessage.Type) []byte {
	m := dnsmessage.Message{Questions: []dnsmessage.Question{{Name: dnsmessage.MustNewName(name), Type: kind, Class: dnsmessage.ClassINET}}}
	packed, err := m.Pack()
	if err != nil {
		t.Fatal(err)
	}
	return packed
}

func datagramIn(frame []byte) packet.Datagram {
	p, _ := packet.InFrame(frame)
	d, _ := p.Datagram()
	return d
}

// The gateway answers for the names that the daemon has stored, whichever server is asked. It passes all other queries on.
func TestGuestNames(t *testing.T) {
	b, dir, stored := newBench(), t.TempDir(), NewDirectory()
	stored.Add("db", Config{Addresses: []netip.Addr{client4, client6}})
	if err := stored.Store(dir); err != nil {
		t.Fatal(err)
	}
	(&Port{gateway: b.gateway, names: dir}).loadNames()
	for guest, server := range map[netip.Addr]netip.Addr{guest4: b.DNS[0], guest6: ownResolvers[1]} {
		for kind, want := range map[dnsmessage.Type]netip.Addr{dnsmessage.TypeA: client4, dnsmessage.TypeAAAA: client6} {
			sent, replies := b.says(udp(guest, server, dnsPort, question(t, "DB.internal.", kind)).Frame(GatewayMAC, guestMAC))
			if len(sent) != 0 || len(replies) != 1 {
				t.Fatalf("%v asks %v: %d packets leave, and %d return", guest, server, len(sent), len(replies))
			}
			var m dnsmessage.Message
			d := datagramIn(replies[0])
			if err := m.Unpack(d.Data); err != nil || len(m.Answers) != 1 || !bytes.HasSuffix(d.Data, want.AsSlice()) || d.From.Addr() != server {
				t.Errorf("%v gets %v from %v, %v", guest, m.Answers, d.From, err)
			}
		}
	}
	if sent, replies := b.says(udp(guest4, b.DNS[0], dnsPort, question(t, "wiki.internal.", dnsmessage.TypeA)).Frame(GatewayMAC, guestMAC)); len(sent) != 1 || len(replies) != 0 {
		t.Errorf("for a name that no guest has, %d packets leave, and %d return", len(sent), len(replies))
	}
}

// A guest gets the gateway's resolver, unless its card names others.
func TestNameServers(t *testing.T) {
	b := newBench()
	if got := b.nameServers(); !slices.Equal(got, b.DNS) {
		t.Errorf("with dns=: %v", got)
	}
	b.DNS = nil
	if got := b.nameServers(); !slices.Equal(got, ownResolvers) {
		t.Errorf("by default: %v", got)
	}
}

// The gateway's resolver asks a server on loopback, for guests of both IP versions.
func TestResolverOnLoopback(t *testing.T) {
	server, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	b, d, woken := newBench(), Directory{}, make(chan struct{}, 16)
	d.Resolvers = []string{server.LocalAddr().String()}
	b.directory.Store(&d)
	p := &Port{gateway: b.gateway, wake: func() { woken <- struct{}{} }}
	p.layout.Store(b.layout)
	b.outlet = p.toOutlet
	defer p.closeOutlet()
	for i, guest := range []netip.Addr{guest4, guest6} {
		b.says(udp(guest, ownResolvers[i], dnsPort, question(t, "example.com.", dnsmessage.TypeMX)).Frame(GatewayMAC, guestMAC))
		query := make([]byte, 512)
		_ = server.SetReadDeadline(time.Now().Add(time.Minute))
		n, from, err := server.ReadFrom(query)
		if err != nil {
			t.Fatal(err)
		}
		answer := append(query[:n], "the answer"...)
		if _, err := server.WriteTo(answer, from); err != nil {
			t.Fatal(err)
		}
		var f event.Frame
		for ok := false; !ok; f, ok = p.fromOutlet() {
			<-woken
		}
		if got := datagramIn(f.Data); !bytes.Equal(got.Data, answer) || got.To.Addr() != guest || !bytes.HasPrefix(f.Data, guestMAC[:]) {
			t.Errorf("%v gets %+v", guest, got)
		}
	}
}

// The resolver accepts TCP connections in both IP versions. Its neighbours among the link-local addresses refuse them.
func TestOutletOverTCP(t *testing.T) {
	b, woken := newBench(), make(chan struct{}, 16)
	p := &Port{gateway: b.gateway, wake: func() { woken <- struct{}{} }}
	p.layout.Store(b.layout)
	defer p.closeOutlet()
	const syn, reset, ack, flagsAt = 0x02, 0x04, 0x10, 13
	for _, c := range []struct {
		from, to netip.Addr
		want     byte
	}{{guest4, ownResolvers[0], syn | ack}, {guest6, ownResolvers[1], syn | ack}, {guest4, ownResolvers[0].Next(), reset | ack}} {
		segment := []byte{0x10, 0, 0, dnsPort, 12: 5 << 4, syn, 0xff, 19: 0}
		p.toOutlet(event.Frame{Data: packet.Message{From: c.from, To: c.to, Protocol: unix.IPPROTO_TCP, Payload: segment}.Frame(GatewayMAC, guestMAC)})
		var answer packet.IP
		for answer.From != c.to {
			if f, ok := p.fromOutlet(); ok {
				answer, _ = packet.InFrame(f.Data)
			} else {
				<-woken
			}
		}
		if got := answer.Payload()[flagsAt]; got != c.want {
			t.Errorf("%v answers with the flags %#x", c.to, got)
		}
	}
}
