// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"context"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
)

// When a server closes first, the guest's port is free at once, and the NAT takes its next connection from there.
func TestPortIsUsedAgain(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			_, _ = io.WriteString(c, "hello") // the guest misses it otherwise
			c.Close()
		}
	}()
	s := unixSwitch(t, Config{HostAlias: alias})
	g := newGuest(t, guestMAC, true)
	g.plug(dialPort(t, s.addr, primary(1), g.wake))
	from := tcpip.FullAddress{NIC: nic, Addr: g.lease(), Port: 40000}
	to := tcpip.FullAddress{NIC: nic, Addr: alias, Port: netip.MustParseAddrPort(l.Addr().String()).Port()}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Second) // less than a TIME-WAIT
	defer cancel()
	for served := 0; served < 3; time.Sleep(10 * time.Millisecond) {
		c, err := gonet.DialTCPWithBind(ctx, g.stack, from, to, ipv4.ProtocolNumber)
		if ctx.Err() != nil {
			t.Fatalf("after %d connections: %v", served, err)
		} else if err != nil { // the guest's last connection still has the port
			continue
		}
		if got, err := io.ReadAll(c); string(got) != "hello" || err != nil {
			t.Fatalf("the guest gets %q, %v", got, err)
		}
		c.Close()
		served++
	}
}
