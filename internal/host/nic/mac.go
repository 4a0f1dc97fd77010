// SPDX-License-Identifier: Apache-2.0

package nic

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"slices"

	"golang.org/x/sys/unix"

	"tandem/internal/core/vswitch"
)

// ParseMAC reads an address that a network card can have.
func ParseMAC(text string) (vswitch.MAC, error) {
	b, err := net.ParseMAC(text)
	switch {
	case err != nil || len(b) != len(vswitch.MAC{}):
		return vswitch.MAC{}, fmt.Errorf("%.40q is not a MAC address: give six bytes in hexadecimal, such as 52:54:00:12:34:56", text)
	case b[0]&1 != 0:
		return vswitch.MAC{}, fmt.Errorf("%v is a multicast address: give one whose first byte is even", b)
	case vswitch.MAC(b) == vswitch.MAC{}:
		return vswitch.MAC{}, fmt.Errorf("no card can have the address %v: give another, such as 52:54:00:12:34:56", b)
	}
	return vswitch.MAC(b), nil
}

// WithMACs gives every card that lacks one a MAC address: base to the first card, and to each other card an
// address that is derived from base and the card's position.
func WithMACs(cards []Card, base vswitch.MAC) []Card {
	cards = slices.Clone(cards)
	for i := range cards {
		switch {
		case cards[i].MAC != vswitch.MAC{}:
		case i == 0:
			cards[i].MAC = base
		default:
			cards[i].MAC = MAC(string(base[:]), i)
		}
	}
	return cards
}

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
