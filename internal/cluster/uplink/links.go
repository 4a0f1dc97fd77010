// SPDX-License-Identifier: Apache-2.0

package uplink

import (
	"errors"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// linkList caches the host's interfaces. Reading them costs far more than asking the kernel whether one has changed.
type linkList struct {
	changes int // a netlink socket, or -1
	links   []netlink.Link
	read    time.Time
}

func newLinkList() linkList {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
	if err == nil && unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: unix.RTMGRP_LINK}) != nil {
		unix.Close(fd)
		fd = -1
	}
	return linkList{changes: fd}
}

// get returns the interfaces. Their counters may be a second old, unless fresh is set.
func (l *linkList) get(now time.Time, fresh bool) (_ []netlink.Link, err error) {
	for range flood {
		if _, _, err := unix.Recvfrom(l.changes, make([]byte, 1), 0); errors.Is(err, unix.EAGAIN) {
			break
		}
		fresh = true
	}
	if fresh || now.Sub(l.read) > askEvery+requestGap {
		if l.links, err = netlink.LinkList(); err != nil {
			now = time.Time{}
		}
		l.read = now
	}
	return l.links, err
}
