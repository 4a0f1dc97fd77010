// SPDX-License-Identifier: Apache-2.0

package lan

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"tandem/internal/core/vswitch"
)

// requestsPerSecond is Ask's share of the ARP budget in the package comment.
const requestsPerSecond = 3

// tries is how often a request is sent.
const tries = 2

// Errors of Ask.
var (
	ErrSilent = errors.New("there is no answer")
	ErrNoWay  = errors.New("this machine has no way to ask")
)

// Request asks a station on a bridge for its address, by ARP or neighbour discovery.
type Request struct {
	Bridge string
	VLAN   uint16
	MAC    vswitch.MAC // the answers to a broadcast are only overheard
	IP     netip.Addr
	Wait   time.Duration // not counting the time for which the request waits its turn

	Ping    bool   // send a ping instead, which the guest can answer only if this machine has an address in its subnet
	Size    int    // in bytes, to which the request is padded
	Tap     string // of a guest on this machine, so that the request never reaches the LAN
	Outside bool   // the answer must come from the LAN

	// Send, if it is set, sends the request instead of the Port, from the MAC address From.
	Send func() error
	From vswitch.MAC
}

// Ask returns nil if the request is answered.
func (p *Port) Ask(ctx context.Context, r Request) (err error) {
	if r.Send == nil {
		if r.From, r.Send, err = p.sender(r); err != nil {
			return err
		}
	}
	q := question{mac: r.MAC, asker: r.From, ip: r.IP, vlan: r.VLAN, ping: r.Ping, padded: r.Size > 0}
	if r.Outside {
		q.bridge = r.Bridge
	}
	answered, forget := p.await(q)
	defer forget()
	for range tries {
		leavesAsARP := r.Tap == "" && !r.Ping && r.IP.Is4()
		if leavesAsARP && p.pace.Wait(ctx) != nil {
			return ErrNoWay
		}
		if r.Send() != nil {
			return ErrNoWay
		}
		select {
		case <-answered:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(r.Wait / tries):
		}
		if r.MAC == vswitch.Broadcast {
			break
		}
	}
	return ErrSilent
}

// sender returns the bridge's MAC address, and a function that sends a request from it.
func (p *Port) sender(r Request) (mac vswitch.MAC, send func() error, err error) {
	bridge, err := netlink.LinkByName(r.Bridge)
	if err != nil || len(bridge.Attrs().HardwareAddr) != len(mac) {
		return mac, nil, ErrSilent
	}
	through := bridge
	b, isBridge := bridge.(*netlink.Bridge)
	filtersVLANs := isBridge && b.VlanFiltering != nil && *b.VlanFiltering
	if r.Tap != "" {
		if through, err = netlink.LinkByName(r.Tap); err != nil {
			return mac, nil, ErrSilent
		}
	} else if filtersVLANs && r.VLAN != 0 { // the bridge itself is seldom in the VLAN
		return mac, nil, ErrNoWay
	}
	mac = vswitch.MAC(bridge.Attrs().HardwareAddr)
	from, inSubnet := senderFor(bridge, r, mac)
	var frame []byte
	switch {
	case r.Ping && !inSubnet:
		return mac, nil, ErrNoWay
	case r.Ping:
		frame = vswitch.AskPing(mac, from.As4(), r.MAC, r.IP.As4())
	case !r.IP.Is4():
		frame = vswitch.AskNeighbor(mac, r.MAC, r.IP.As16())
	case r.Size > 0:
		frame = vswitch.AskPadded(mac, r.MAC, r.IP.As4(), r.Size)
	case r.Outside && r.MAC != vswitch.Broadcast: // all hosts and the primary ask a neighbour alike, or their results could not be compared
		frame = vswitch.AskARP(mac, vswitch.UnusedAddress(mac), r.MAC, r.IP.As4())
	default:
		frame = vswitch.AskARP(mac, from.As4(), r.MAC, r.IP.As4())
	}
	return mac, func() error { p.send(through.Attrs().Index, frame, r.VLAN); return nil }, nil
}

// senderFor returns the bridge's address in the station's subnet, or else one that belongs to nobody.
func senderFor(bridge netlink.Link, r Request, mac vswitch.MAC) (ip netip.Addr, inSubnet bool) {
	own, _ := netlink.AddrList(bridge, netlink.FAMILY_V4)
	for _, a := range own {
		if ip, _ := netip.AddrFromSlice(a.IP.To4()); r.VLAN == 0 && a.Contains(r.IP.AsSlice()) && ip != r.IP {
			return ip, true
		}
	}
	return netip.AddrFrom4(vswitch.UnusedAddress(mac)), false
}

func (p *Port) await(q question) (answered chan struct{}, forget func()) {
	answered = make(chan struct{})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting[q] = append(p.waiting[q], answered)
	return answered, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.waiting[q] = slices.DeleteFunc(p.waiting[q], func(c chan struct{}) bool { return c == answered })
		if len(p.waiting[q]) == 0 {
			delete(p.waiting, q)
		}
	}
}
