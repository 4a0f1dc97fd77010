// SPDX-License-Identifier: Apache-2.0

package evidence

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"syscall"

	"tandem/internal/cluster/probe"
	"tandem/internal/core/firewall"
)

// firstCheckPort begins the privileged ports that Linux's NFS client uses too. Few services listen there, so firewalls let them pass.
const firstCheckPort = 665

var errUnprivileged = errors.New("the VM's firewall admits checks only from privileged ports: run the daemon as root, or with CAP_NET_BIND_SERVICE")

// dialGuest connects to a guest. If that has a firewall, it does so from a privileged port, by which the firewall knows the daemon.
func dialGuest(ctx context.Context, network string, q probe.Question, to netip.AddrPort) (conn net.Conn, err error) {
	if !q.Firewalled {
		return new(net.Dialer).DialContext(ctx, network, to.String())
	}
	for _, i := range rand.Perm(firewall.FirstPublicPort - firstCheckPort) {
		d := net.Dialer{LocalAddr: &net.TCPAddr{Port: firstCheckPort + i}, Control: reuseAddress}
		if network == "udp" {
			d = net.Dialer{LocalAddr: &net.UDPAddr{Port: firstCheckPort + i}}
		}
		switch conn, err = d.DialContext(ctx, network, to.String()); {
		case errors.Is(err, syscall.EACCES):
			return nil, errUnprivileged
		case !errors.Is(err, syscall.EADDRINUSE) && !errors.Is(err, syscall.EADDRNOTAVAIL):
			return conn, err
		}
	}
	return nil, err
}

// reuseAddress keeps a connection in TIME-WAIT from blocking its port for other guests, and for a service that starts on this server.
func reuseAddress(_, _ string, c syscall.RawConn) error {
	var err error
	closed := c.Control(func(fd uintptr) { err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1) })
	return errors.Join(closed, err)
}
