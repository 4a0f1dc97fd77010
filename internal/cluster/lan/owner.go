// SPDX-License-Identifier: Apache-2.0

package lan

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"tandem/internal/core/vswitch"
)

// Errors of CheckOwner.
var (
	ErrRouted       = errors.New("this host has no address in the guest's subnet")
	ErrOtherMachine = errors.New("another machine answers at the guest's address")
)

// CheckOwner returns nil if this machine's packets for an address go straight to the card with a MAC address. A guest chooses its
// own IP addresses, so only this check shows that a connection reaches the guest and not another machine.
func CheckOwner(ctx context.Context, ip netip.Addr, mac vswitch.MAC) error {
	routes, err := netlink.RouteGet(ip.AsSlice())
	if err != nil || len(routes) == 0 {
		return ErrRouted
	}
	if r := routes[0]; r.Gw != nil || r.Via != nil || r.Type != unix.RTN_UNICAST {
		return ErrRouted
	}
	const known = unix.NUD_REACHABLE | unix.NUD_STALE | unix.NUD_DELAY | unix.NUD_PROBE | unix.NUD_PERMANENT
	for asked := false; ; asked = true {
		n, err := neighbour(routes[0].LinkIndex, ip)
		switch {
		case err != nil:
			return err
		case n.State&known != 0 && bytes.Equal(n.HardwareAddr, mac[:]):
			return nil
		case n.State&unix.NUD_PERMANENT != 0: // asking would take that state away
			return ErrOtherMachine
		case !asked: // the kernel finds the neighbour, or makes sure that it is still there
			if err := netlink.NeighSet(&netlink.Neigh{LinkIndex: routes[0].LinkIndex, IP: ip.AsSlice(), Flags: unix.NTF_USE}); err != nil {
				return fmt.Errorf("%w: %w", ErrNoWay, err)
			}
		case n.State&known != 0:
			return ErrOtherMachine
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// neighbour returns the kernel's entry for an address, which is empty if there is none.
func neighbour(device int, ip netip.Addr) (netlink.Neigh, error) {
	list, err := netlink.NeighList(device, netlink.FAMILY_ALL)
	for _, n := range list {
		if n.IP.Equal(ip.AsSlice()) {
			return n, nil
		}
	}
	if errors.Is(err, netlink.ErrDumpInterrupted) { // the table has changed meanwhile, and the caller looks again
		err = nil
	}
	return netlink.Neigh{}, err
}
