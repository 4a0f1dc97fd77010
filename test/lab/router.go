// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"bytes"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// JoinVLAN20 adds a machine to VLAN 20 of the lab's LAN, and shows seen each frame that it receives. The
// test adds and removes the tags itself, because not every kernel has VLAN devices.
func (l *Lab) JoinVLAN20(host, address string, seen func(frame []byte)) {
	tag := []byte{0x81, 0, 0, 20}
	l.remove(host)
	l.IP("netns", "add", l.NS(host))
	l.T.Cleanup(func() { l.remove(host) })
	trunk, access := l.tap(World, "trunk"), l.tap(host, "eth0")
	l.IP("-n", l.NS(World), "link", "set", "trunk", "master", "br0")
	l.IP("-n", l.NS(host), "addr", "add", address, "dev", "eth0")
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
func (l *Lab) tap(host, name string) (f *os.File) {
	l.Must(l.Inside(host, func() error {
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
	l.T.Cleanup(func() { f.Close() })
	l.IP("-n", l.NS(host), "link", "set", name, "up")
	return f
}
