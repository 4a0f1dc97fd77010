// SPDX-License-Identifier: Apache-2.0

// Package loopback keeps the other users of a machine away from a TCP port on its loopback address.
//
// A Unix socket does that by its file's mode, but many clients can only use TCP. So the listener asks the kernel who owns the other
// end of each connection. A tunnel of ssh belongs to the user who has logged in.
package loopback

import (
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"sync"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

type listener struct {
	net.Listener
	users   []uint32
	refused func()
}

// Private returns a listener that admits only root, this process's user, and the user who has run it through sudo. It closes all other
// connections, and explains the first refusal on log. A listener that is not for TCP is returned as it is.
func Private(l net.Listener, log io.Writer) net.Listener {
	if _, isTCP := l.Addr().(*net.TCPAddr); !isTCP {
		return l
	}
	refused := sync.OnceFunc(func() {
		fmt.Fprintf(log, "tandem: a connection to %v was refused, because only you and root may use that port: connect as the user who runs this command\n", l.Addr())
	})
	users := []uint32{0, uint32(os.Geteuid())}
	if id, err := strconv.ParseUint(os.Getenv("SUDO_UID"), 10, 32); err == nil {
		users = append(users, uint32(id))
	}
	return listener{l, users, refused}
}

// Accept implements net.Listener.
func (l listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if user, known := ownerOf(c); known && slices.Contains(l.users, user) {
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
		return 0, false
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
