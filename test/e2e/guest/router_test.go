// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"tandem/test/lab"
)

// A protected router between the LAN and a VLAN keeps a TCP connection through the death of its primary,
// and the new primary announces itself in the VLAN.
//
//	w 10.99.0.13 ── LAN ── 10.99.0.50 router 10.20.0.1 ── VLAN 20 ── 10.20.0.2 far
func TestRouter(t *testing.T) {
	t.Parallel()
	const mac = "52:54:00:00:20:01"
	c := lab.NewTwoServers(t, lab.LANNetwork)
	var announced atomic.Bool
	c.JoinVLAN20("far", "10.20.0.2/24", func(frame []byte) {
		if net.HardwareAddr(frame[6:12]).String() == mac && string(frame[12:14]) == "\x80\x35" { // RARP
			announced.Store(true)
		}
	})
	c.IP("-n", c.NS("far"), "route", "add", "default", "via", "10.20.0.1")
	c.IP("-n", c.NS("w"), "route", "add", "10.20.0.0/24", "via", lab.LANGuest)
	serveEcho(c, "far", "10.20.0.2:7")

	img := lab.Guest(t)
	c.Create("router", img, "--disk", "replicated", "--network", "tap:db1,bridge=br0,vlan=20,mac="+mac)
	c.Refused("a", "create twin --image "+img+" --network tap:twin0,bridge=br0,mac="+mac, "router has the MAC address "+mac)
	c.Refused("a", "set router --network none", "while the VM is off")
	c.Login("a", "router").Ask("ip addr add 10.20.0.1/24 dev eth1; ip link set eth1 up; echo 1 >/proc/sys/net/ipv4/ip_forward; cat /sys/class/net/eth1/address", mac)
	old := c.Protected("router").Primary.Node

	conn := connect(c, "w", "10.20.0.2:7")
	echoes(t, conn, 1<<20) // enough for segmentation offload in both directions
	announced.Store(false)
	c.Must(syscall.Kill(c.PID(old, "router"), syscall.SIGKILL))
	echoes(t, conn, 1<<20)
	c.Until("the announcement in the VLAN", time.Minute, announced.Load)
	c.Until("the other server has the primary", time.Minute, func() bool {
		v := c.VM("w", "router")
		return v.Primary != nil && v.Primary.Node == lab.OtherServer(old)
	})
	if info := c.Ask("a", "info", "router"); !strings.Contains(info, "vlan=20") || strings.Count(info, "MAC address") != 2 {
		t.Errorf("info does not show both cards:\n%s", info)
	}
}
