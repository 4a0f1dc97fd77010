// SPDX-License-Identifier: Apache-2.0

package rtnl

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"tandem/internal/core/vswitch"
)

func readDevices() (list []Device, err error) {
	links, err := consistently(netlink.LinkList)
	if err != nil {
		return nil, fmt.Errorf("list the network devices: %w", err)
	}
	addresses, err := consistently(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("list the addresses: %w", err)
	}
	for _, l := range links {
		list = append(list, deviceOf(l, addresses))
	}
	return list, nil
}

func deviceOf(l netlink.Link, addresses []netlink.Addr) Device {
	a := l.Attrs()
	d := Device{Index: a.Index, MTU: a.MTU, Name: a.Name, Kind: l.Type(), Master: a.MasterIndex, Ethernet: a.EncapType == "ether",
		Loopback: a.Flags&net.FlagLoopback != 0, Up: a.Flags&net.FlagUp != 0, Carrier: a.RawFlags&unix.IFF_LOWER_UP != 0}
	copy(d.MAC[:], a.HardwareAddr)
	for _, own := range addresses {
		ip := addrOf(own.IP)
		if own.LinkIndex != a.Index || !ip.IsGlobalUnicast() {
			continue
		}
		d.Addresses = append(d.Addresses, ip)
		switch bits, _ := own.Mask.Size(); {
		case ip.Is4():
			d.Subnets = append(d.Subnets, netip.PrefixFrom(ip, bits))
		case own.Flags&unix.IFA_F_TENTATIVE == 0: // Linux lists the newest IPv6 address first
			d.Subnets = slices.Insert(d.Subnets, 0, netip.PrefixFrom(ip, bits))
		}
	}
	return d
}

func addrOf(b []byte) netip.Addr {
	a, _ := netip.AddrFromSlice(b) // zero for nil
	return a.Unmap()
}

// consistently repeats a dump that a change has interrupted, because its result may lack entries that have not changed.
func consistently[T any](dump func() (T, error)) (result T, err error) {
	const tries = 10
	for range tries {
		if result, err = dump(); !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	return result, err
}

// Neighbours asks the kernel for the MAC addresses that it knows on a device. After an error it returns none.
func Neighbours(device int) map[netip.Addr]vswitch.MAC {
	list, _ := consistently(func() ([]netlink.Neigh, error) { return netlink.NeighList(device, netlink.FAMILY_ALL) })
	all := map[netip.Addr]vswitch.MAC{}
	for _, n := range list {
		if len(n.HardwareAddr) == len(vswitch.MAC{}) && n.State&unix.NUD_NOARP == 0 {
			all[addrOf(n.IP)] = vswitch.MAC(n.HardwareAddr)
		}
	}
	return all
}
