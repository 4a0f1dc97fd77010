// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
)

func listenUDP(t *testing.T, addr string) *net.UDPConn {
	t.Helper()
	c, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(netip.MustParseAddrPort(addr)))
	if err != nil {
		t.Fatal(err)
	}
	_ = c.SetDeadline(time.Now().Add(testTimeout))
	t.Cleanup(func() { c.Close() })
	return c
}

// All that a guest's port sends comes from one port of the host, whoever it is for (RFC
// 4787, REQ-1). Who was sent something may answer from another port, as TFTP does, and
// nobody else may.
func TestUDPMapping(t *testing.T) {
	s := unixSwitch(t, Config{HostAlias: alias})
	g := newGuest(t, guestMAC, true)
	g.plug(dialPort(t, s.addr, primary(1), g.wake))
	g.lease()
	guest, err := gonet.DialUDP(g.stack, &tcpip.FullAddress{NIC: nic, Port: 5000}, nil, ipv4.ProtocolNumber)
	if err != nil {
		t.Fatal(err)
	}
	defer guest.Close()
	_ = guest.SetDeadline(time.Now().Add(testTimeout))

	var seen []string
	b := make([]byte, 100)
	for range 2 {
		server := listenUDP(t, "127.0.0.1:0")
		to := &net.UDPAddr{IP: alias.AsSlice(), Port: server.LocalAddr().(*net.UDPAddr).Port}
		if _, err := guest.WriteTo([]byte("read"), to); err != nil {
			t.Fatal(err)
		}
		_, from, err := server.ReadFromUDPAddrPort(b)
		if err != nil {
			t.Fatal(err)
		}
		seen = append(seen, from.String())

		_, _ = listenUDP(t, "127.0.0.2:0").WriteToUDPAddrPort([]byte("stranger"), from)
		other := listenUDP(t, "127.0.0.1:0")
		_, _ = other.WriteToUDPAddrPort([]byte("data"), from)
		n, by, err := guest.ReadFrom(b)
		if err != nil || string(b[:n]) != "data" {
			t.Fatalf("the guest gets %q, %v", b[:n], err)
		}
		if want := netip.AddrPortFrom(alias, uint16(other.LocalAddr().(*net.UDPAddr).Port)); by.String() != want.String() {
			t.Errorf("from %v, want %v", by, want)
		}
	}
	if seen[0] != seen[1] {
		t.Errorf("one port of the guest is %s to one server and %s to another", seen[0], seen[1])
	}
}

// A guest that sends from all its ports costs a bounded number of the host's, and those
// used last are kept. One that asked a DNS server alone is kept for less long.
func TestUDPBounds(t *testing.T) {
	cfg, _ := Config{}.complete()
	s, err := NewServer(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	var first, last *flowUDP
	for port := range uint16(maxFlowsUDP + 10) {
		last = s.gateway.flowOf(netip.AddrPortFrom(guestIP, port+1))
		if first == nil {
			first = last
		}
	}
	u := &s.gateway.udp
	u.mu.Lock()
	n, kept, gone := len(u.ports), u.ports[last.guest] == last, u.ports[first.guest] == nil
	u.mu.Unlock()
	if n != maxFlowsUDP || !kept || !gone {
		t.Errorf("%d flows; the last is kept: %v, the first is gone: %v", n, kept, gone)
	}
	for i := range 2 * maxPeers {
		last.knows(netip.AddrPortFrom(netip.AddrFrom4([4]byte{9, 9, byte(i >> 8), byte(i)}), dnsPort), guestIP)
	}
	if _, idle := last.last(); idle != udpAsked || len(last.peers) > maxPeers {
		t.Errorf("%d peers, idle after %v", len(last.peers), idle)
	}
	last.knows(netip.MustParseAddrPort("9.9.9.9:69"), guestIP)
	if _, idle := last.last(); idle < 2*time.Minute {
		t.Errorf("a port is forgotten after %v", idle)
	}
}
