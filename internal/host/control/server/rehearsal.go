// SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"net"
	"net/netip"
	"net/url"
	"strconv"

	"tandem/internal/core/replica"
	"tandem/internal/host/control"
)

// OnRehearsal makes the outcome of the rehearsals part of the status. Any goroutine may call report, with the guest's addresses.
func (s *Server) OnRehearsal(report func([]control.CardAddress) *control.Rehearsal) {
	s.rehearsal.Store(&report)
}

func addressesOf(r *replica.Replica) (list []control.CardAddress) {
	for _, a := range r.Addresses() {
		ip, _ := netip.AddrFromSlice(a.IP)
		list = append(list, control.CardAddress{Card: a.Card, Slot: a.Slot, VLAN: a.VLAN, IP: ip})
	}
	return list
}

func askOrder(q url.Values) (order, error) {
	card, badCard := optional(q, "card")
	vlan, badVLAN := strconv.ParseUint(q.Get("vlan"), 10, 12)
	mac, badMAC := net.ParseMAC(q.Get("mac"))
	ip, _ := netip.ParseAddr(q.Get("ip"))
	if errors.Join(badCard, badVLAN, badMAC) != nil || !ip.Is4() {
		return nil, errors.New("this command needs card=N, vlan=N, and the mac and ip of an IPv4 neighbour")
	}
	return func(r *replica.Replica) error { return r.AskNeighbour(card, uint16(vlan), [6]byte(mac), ip.As4()) }, nil
}

// OnArrivals makes the arrivals part of the status. Any goroutine may call report.
func (s *Server) OnArrivals(report func() []control.Arrival) { s.arrivals.Store(&report) }
