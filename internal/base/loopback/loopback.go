// SPDX-License-Identifier: Apache-2.0

// Package loopback keeps the other users of a machine away from a TCP port on its loopback address, or from a Unix socket.
//
// A file's mode can do that for a Unix socket, but many clients can only use TCP, and an abstract socket has no file. So the listener
// asks the kernel who owns the other end of each connection. A tunnel of ssh belongs to the user who has logged in.
package loopback

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"sync"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

type listener struct {
	net.Listener
	admits  func(uid uint32) bool
	refused func()
}

// Private returns a listener that admits only root, this process's user, the user who has run it through sudo, and the users that
// trusts accepts, if it is not nil. It closes all other connections, and explains the first refusal on log.
func Private(l net.Listener, log io.Writer, trusts func(uid uint32) bool) net.Listener {
	refused := sync.OnceFunc(func() {
		fmt.Fprintf(log, "tandem: a connection to %v was refused, because it came from another user: connect as root, or as the user who runs this command\n", l.Addr())
	})
	admits := func(uid uint32) bool {
		isOwn := int(uid) == os.Geteuid() || strconv.Itoa(int(uid)) == os.Getenv("SUDO_UID")
		return uid == 0 || isOwn || trusts != nil && trusts(uid)
	}
	return listener{l, admits, refused}
}

// Accept implements net.Listener.
func (l listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if user, known := ownerOf(c); known && l.admits(user) {
			return c, nil
		}
		c.Close()
		l.refused()
	}
}

// ownerOf returns the user of a connection's other end. It is not known once that end is closed, because the kernel then says root.
func ownerOf(c net.Conn) (user uint32, known bool) {
	near, isTCP := c.LocalAddr().(*net.TCPAddr)
	far, _ := c.RemoteAddr().(*net.TCPAddr)
	if !isTCP {
		peer, err := PeerOf(c)
		if err != nil {
			return 0, false
		}
		return peer.Uid, true
	}
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} { // a socket for IPv6 can connect to an IPv4 address
		sockets, _ := netlink.SocketDiagTCP(family) // without the list, the owner stays unknown
		for _, s := range sockets {
			samePorts := int(s.ID.SourcePort) == far.Port && int(s.ID.DestinationPort) == near.Port
			if samePorts && s.ID.Source.Equal(far.IP) && s.ID.Destination.Equal(near.IP) && s.INode != 0 {
				return s.UID, true
			}
		}
	}
	return 0, false
}

// PeerOf returns who is at the other end of a Unix socket.
func PeerOf(conn net.Conn) (peer *unix.Ucred, err error) {
	raw, err := conn.(*net.UnixConn).SyscallConn()
	if err != nil {
		return nil, err
	}
	controlErr := raw.Control(func(fd uintptr) { peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	return peer, errors.Join(controlErr, err)
}
