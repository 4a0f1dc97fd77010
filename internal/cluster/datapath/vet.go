// SPDX-License-Identifier: Apache-2.0

package datapath

import (
	"bytes"
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"tandem/internal/host/route"
)

// Opinion is the result of one server's check of a new card.
type Opinion struct {
	Refusal  string       `json:"refusal,omitempty"`  // the card would harm this server or another machine
	Stranger string       `json:"stranger,omitempty"` // the MAC address of that other machine
	Trouble  string       `json:"trouble,omitempty"`  // it would not work on this server
	Remote   []netip.Addr `json:"remote,omitempty"`   // its addresses that are in none of this server's subnets
}

// answerTime is how long a machine on the LAN may take to answer for its address.
const answerTime = 400 * time.Millisecond

// Vet examines a card before a VM gets it. machines are the addresses of the cluster's machines.
func Vet(c route.Config, machines []netip.Addr) (o Opinion) {
	network, err := route.Survey()
	if err != nil {
		return o // the data path reports that
	}
	if c.Private {
		return vetPrivate(network, c)
	}
	for _, ip := range c.Addresses {
		g := newGuest(network, Card{Config: c}, ip)
		switch refusal, trouble := cmp.Or(checkRange(network, g.net), checkPrefix(network, g.net)), g.trouble(); {
		case refusal != nil:
			o.Refusal = refusal.Error()
		case route.IsOwn(ip):
			o.Refusal = fmt.Sprintf("%v is an address of this server: give the VM an address of its own, or remove this one from the server", ip)
		case trouble != nil:
			o.Trouble = trouble.Error()
		case !g.onLink:
			o.Remote = append(o.Remote, ip)
		default:
			if mac := strangerAt(network, g, machines); mac != nil {
				o.Stranger = mac.String()
				o.Refusal = fmt.Sprintf("the machine %v answers at %v, and would be cut off: give the VM an unused address, or switch that machine off first", mac, ip)
			}
		}
	}
	return o
}

// checkPrefix refuses a prefix that is part of a LAN. Nobody answers ARP or neighbour discovery for its addresses, and other machines may have some.
func checkPrefix(network route.Network, prefix netip.Prefix) error {
	for _, d := range network.Devices {
		if at := slices.IndexFunc(d.Subnets, prefix.Overlaps); at >= 0 && !prefix.IsSingleIP() {
			return fmt.Errorf("%v overlaps the subnet %v of %s: give single addresses of that subnet, or a prefix that a router leads to the servers", prefix, d.Subnets[at].Masked(), d.Name)
		}
	}
	return nil
}

// strangerAt asks the LAN who has an address, and returns the MAC address of a foreign machine that answers, or nil. Routers and
// the cluster's own machines don't count: a router may answer for any address, and a cloud answers for the server that it has
// given the address to.
func strangerAt(network route.Network, g guest, machines []netip.Addr) net.HardwareAddr {
	entry := &netlink.Neigh{LinkIndex: g.lan.Index, IP: g.ip.AsSlice()}
	if neighbours(g)[g.ip].State&unix.NUD_PERMANENT == 0 {
		_ = netlink.NeighDel(entry) // an existing entry would be an old answer
		entry.Flags = unix.NTF_USE
		_ = netlink.NeighSet(entry) // if the kernel does not ask, nobody answers
	}
	var all map[netip.Addr]netlink.Neigh
	for end := time.Now().Add(answerTime); len(all[g.ip].HardwareAddr) == 0 && time.Now().Before(end); time.Sleep(answerTime / 20) {
		all = neighbours(g)
	}
	mac, known := all[g.ip].HardwareAddr, slices.Clone(machines)
	for _, r := range network.Routes {
		for _, h := range r.Hops {
			known = append(known, h.Router)
		}
	}
	if len(mac) == 0 || bytes.Equal(mac, g.lan.MAC[:]) || slices.ContainsFunc(known, func(ip netip.Addr) bool { return bytes.Equal(all[ip].HardwareAddr, mac) }) {
		return nil
	}
	return mac
}

// neighbours returns what the kernel knows of the machines on an address's LAN.
func neighbours(g guest) map[netip.Addr]netlink.Neigh {
	list, _ := netlink.NeighList(g.lan.Index, netlink.FAMILY_ALL) // the caller looks again
	all := map[netip.Addr]netlink.Neigh{}
	for _, n := range list {
		if ip, ok := netip.AddrFromSlice(n.IP); ok {
			all[ip.Unmap()] = n
		}
	}
	return all
}
