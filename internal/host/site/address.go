// SPDX-License-Identifier: Apache-2.0

package site

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"golang.org/x/sys/unix"

	"tandem/internal/host/route"
	"tandem/internal/host/tap"
	"tandem/internal/services/netswitch"
)

// firstGuest is the address that a user network gives to its one guest.
var firstGuest = netip.MustParseAddr("10.77.0.2")

// GuestAddress is the address of the guest on a user network.
func GuestAddress() netip.Addr { return firstGuest }

// MAC is the locally administered address of a VM's network device with an index,
// the same on every host.
func MAC(vm string, index int) [6]byte {
	sum := sha256.Sum256(append([]byte(vm), 0, byte(index)))
	return [6]byte{0x02, 't', sum[0], sum[1], sum[2], sum[3]}
}

// HoldMAC keeps a MAC address for this process until it ends; false if another process of
// this host has it. The name of a socket is what they share: it is known in one network
// namespace, as bridges are, to all users, and nothing of it is left behind.
func HoldMAC(mac [6]byte) bool {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return true
	}
	err = unix.Bind(fd, &unix.SockaddrUnix{Name: fmt.Sprintf("@tandem-mac-%x", mac)})
	if err != nil {
		unix.Close(fd)
	}
	return !errors.Is(err, unix.EADDRINUSE)
}

// CheckNetwork says what is wrong with a --network. What it passes can be asked for, which
// does not say that it is there.
func CheckNetwork(s string) error {
	address, isSwitch := strings.CutPrefix(s, "switch:")
	device, isTap := strings.CutPrefix(s, tapPrefix)
	addresses, routed := strings.CutPrefix(s, route.Prefix)
	switch {
	case s == "user" || s == "none":
		return nil
	case isSwitch && address != "":
		return netswitch.CheckAddress(address)
	case isTap:
		_, err := tap.Parse(device)
		return err
	case routed:
		_, err := route.Parse(addresses)
		return err
	}
	return fmt.Errorf("%s: choose user, route:ADDRESS, switch:ADDRESS, tap:NAME or none", s)
}
