// SPDX-License-Identifier: Apache-2.0

package local

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"
)

// ports lists the ports on which a host of the cluster listens, except for those of its replicas.
func (s *Settings) ports() []string {
	list := []string{net.JoinHostPort(s.Address, "0")}
	if s.Embedded && !s.NoMember {
		list = append(list, s.at(0), s.at(1))
		if !s.Witness {
			list = append(list, s.JoinAddr())
		}
	}
	return list
}

// ErrNoAddress says that an address is not configured on this host.
var ErrNoAddress = errors.New("is not an address of this host")

// AwaitPorts waits until the ports of some settings can be opened, apart from those that this daemon has open.
func (lh *Host) AwaitPorts(ctx context.Context, s *Settings, own ...string) error {
	for _, addr := range slices.DeleteFunc(s.ports(), func(addr string) bool { return slices.Contains(own, addr) }) {
		l, err := lh.Listen(ctx, addr)
		if errors.Is(err, syscall.EADDRNOTAVAIL) {
			return Lacks(s.Address)
		}
		if err != nil {
			return err
		}
		l.Close()
	}
	return nil
}

// Lacks returns ErrNoAddress for an address, with a list of the addresses that this host has.
func Lacks(address string) error {
	return fmt.Errorf("%s %w, which has %s", address, ErrNoAddress, strings.Join(addresses(), ", "))
}

// addresses lists this host's addresses that other hosts may reach, or else its loopback addresses.
func addresses() (list []string) {
	all, _ := net.InterfaceAddrs()
	var loop []string
	for _, a := range all {
		switch n, ok := a.(*net.IPNet); {
		case !ok || n.IP.IsLinkLocalUnicast():
		case n.IP.IsLoopback():
			loop = append(loop, n.IP.String())
		default:
			list = append(list, n.IP.String())
		}
	}
	if len(list) == 0 {
		list = append(loop, "no other address")
	}
	return list
}
