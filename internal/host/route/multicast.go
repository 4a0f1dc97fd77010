// SPDX-License-Identifier: Apache-2.0

package route

import (
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// membership is that of an uplink in a multicast group. Without it, the network card and the switch would drop the neighbour
// solicitations for the guest.
type membership struct {
	group  netip.Addr
	device int
}

// memberships has the socket that holds each.
type memberships map[membership]int

// keep joins the groups that are wanted, and leaves all others. After an error, the next call tries again.
func (all memberships) keep(wanted []membership) {
	for m, fd := range all {
		if !slices.Contains(wanted, m) {
			unix.Close(fd)
			delete(all, m)
		}
	}
	for _, m := range wanted {
		if _, joined := all[m]; !joined {
			all.join(m)
		}
	}
}

func (all memberships) join(m membership) {
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return
	}
	request := &unix.IPv6Mreq{Multiaddr: m.group.As16(), Interface: uint32(m.device)}
	if err := unix.SetsockoptIPv6Mreq(fd, unix.IPPROTO_IPV6, unix.IPV6_JOIN_GROUP, request); err != nil {
		unix.Close(fd)
		return
	}
	all[m] = fd
}
