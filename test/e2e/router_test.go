// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"bytes"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A protected router between the LAN and a VLAN keeps a TCP connection through the death of its primary,
// and the new primary announces itself in the VLAN.
//
//	w 10.99.0.13 ── LAN ── 10.99.0.50 router 10.20.0.1 ── VLAN 20 ── 10.20.0.2 far
func TestRouter(t *testing.T) {
	t.Parallel()
	const mac = "52:54:00:00:20:01"
	c := newTwoServers(t, lanNetwork)
	var announced atomic.Bool
	c.joinVLAN20("far", "10.20.0.2/24", func(frame []byte) {
		if net.HardwareAddr(frame[6:12]).String() == mac && string(frame[12:14]) == "\x80\x35" { // RARP
			announced.Store(true)
		}
	})
	c.ip("-n", c.ns("far"), "route", "add", "default", "via", "10.20.0.1")
	c.ip("-n", c.ns("w"), "route", "add", "10.20.0.0/24", "via", lanGuest)
	c.serveEcho("far", "10.20.0.2:7")

	img := guest(t)
	c.create("router", img, "--disk", "replicated", "--network", "tap:db1,bridge=br0,vlan=20,mac="+mac)
	c.refused("a", "create twin --image "+img+" --network tap:twin0,bridge=br0,mac="+mac, "router has the MAC address "+mac)
	c.refused("a", "set router --network none", "while the VM is off")
	c.login("a", "router").ask("ip addr add 10.20.0.1/24 dev eth1; ip link set eth1 up; echo 1 >/proc/sys/net/ipv4/ip_forward; cat /sys/class/net/eth1/address", mac)
	old := c.protected("router").Primary.Node

	conn := c.connect("w", "10.20.0.2:7")
	echoes(t, conn, 1<<20) // enough for segmentation offload in both directions
	announced.Store(false)
	c.must(syscall.Kill(c.pid(old, "router"), syscall.SIGKILL))
	echoes(t, conn, 1<<20)
	c.until("the announcement in the VLAN", time.Minute, announced.Load)
	c.until("the other server has the primary", time.Minute, func() bool {
		v := c.vm("w", "router")
		return v.Primary != nil && v.Primary.Node == otherServer(old)
	})
	if info := c.ask("a", "info", "router"); !strings.Contains(info, "vlan=20") || strings.Count(info, "MAC address") != 2 {
		t.Errorf("info does not show both cards:\n%s", info)
	}
}

// joinVLAN20 adds a machine to VLAN 20 of the lab's LAN, and shows seen each frame that it receives. The
// test adds and removes the tags itself, because not every kernel has VLAN devices.
func (l *lab) joinVLAN20(host, address string, seen func(frame []byte)) {
	tag := []byte{0x81, 0, 0, 20}
	l.remove(host)
	l.ip("netns", "add", l.ns(host))
	l.t.Cleanup(func() { l.remove(host) })
	trunk, access := l.tap(labWorld, "trunk"), l.tap(host, "eth0")
	l.ip("-n", l.ns(labWorld), "link", "set", "trunk", "master", "br0")
	l.ip("-n", l.ns(host), "addr", "add", address, "dev", "eth0")
	relay := func(from *os.File, pass func(frame []byte)) {
		for b := make([]byte, 2048); ; {
			n, err := from.Read(b)
			if err != nil {
				return
			}
			pass(b[:n])
		}
	}
	go relay(access, func(b []byte) { _, _ = trunk.Write(slices.Concat(b[:12], tag, b[12:])) })
	go relay(trunk, func(b []byte) {
		if bytes.HasPrefix(b[12:], tag) {
			b = slices.Concat(b[:12], b[16:])
			seen(b)
			_, _ = access.Write(b)
		}
	})
}

// tap makes a tap device on a host, and brings it up.
func (l *lab) tap(host, name string) (f *os.File) {
	l.must(l.inside(host, func() error {
		fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		req, _ := unix.NewIfreq(name)
		req.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, req)
		f = os.NewFile(uintptr(fd), name)
		return err
	}))
	l.t.Cleanup(func() { f.Close() })
	l.ip("-n", l.ns(host), "link", "set", name, "up")
	return f
}
