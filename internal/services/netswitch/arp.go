// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"net/netip"
	"sync"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"

	"tandem/internal/core/vswitch"
	"tandem/internal/machine/event"
)

// maxHosts bounds the addresses that are followed: a guest may make up any number.
const maxHosts = 4096

// hosts are the MAC addresses that guests' addresses were last heard to be at.
type hosts struct {
	mu    sync.Mutex
	known map[netip.Addr]host
}

type host struct {
	mac   vswitch.MAC
	fixed bool      // the stack needs no ARP for it
	heard time.Time // last, by ARP
	asked bool      // whether it is there yet, for another claims the address
}

// knows fixes the hardware address of a leased IP address, so that no ARP is
// needed when a connection is to be opened or goes on after a failover.
func (g *gateway) knows(m vswitch.MAC, ip netip.Addr) {
	g.hosts.mu.Lock()
	defer g.hosts.mu.Unlock()
	g.fix(m, ip)
}

// fix is knows with hosts.mu held.
func (g *gateway) fix(m vswitch.MAC, ip netip.Addr) {
	g.hosts.known[ip] = host{mac: m, fixed: true, heard: time.Now()}
	if err := g.stack.AddStaticNeighbor(nic, ipv4.ProtocolNumber, ip, linkAddress(m)); err != nil {
		g.cfg.Log.Warn("switch: neighbor not set", "ip", ip, "err", err.String())
	}
}

// injectARP takes what a guest says of itself. The stack sees only what is for it: in
// promiscuous mode it would answer for every address.
func (g *gateway) injectARP(src vswitch.MAC, frame []byte) {
	a, ok := vswitch.ParseARP(frame)
	if !ok {
		return
	}
	from, target := a.Sender.IP, a.Target.IP
	if a.Sender.MAC == src && g.cfg.station(from) && from != g.cfg.Gateway && from != g.cfg.HostAlias {
		g.pool.inUse(time.Since(g.start), src, from)
		g.follow(src, from)
	}
	if target == g.cfg.Gateway || target == g.cfg.HostAlias {
		g.link.deliver(header.ARPProtocolNumber, frame[header.EthernetMinimumSize:])
	}
}

// follow notes where an address is. One that another guest claims has moved there, as
// floating addresses do (RFC 826, "Packet Reception": the merge), unless who had it answers
// for it yet: a guest can't take a neighbor's connections by a claim.
func (g *gateway) follow(m vswitch.MAC, ip netip.Addr) {
	g.hosts.mu.Lock()
	defer g.hosts.mu.Unlock()
	h, ok := g.hosts.known[ip]
	switch {
	case !ok && len(g.hosts.known) >= maxHosts:
		return
	case !ok || h.mac == m:
		h.mac, h.heard = m, time.Now()
	case !h.asked:
		old := h.mac
		h.asked = g.spawnIn(g.asking, func() { g.contest(old, m, ip) })
	}
	g.hosts.known[ip] = h
}

// contest lets a claim to an address stand if nobody answers for it where it was.
func (g *gateway) contest(old, claimant vswitch.MAC, ip netip.Addr) {
	asked := time.Now()
	g.emit(event.Frame{Data: vswitch.AskARP(gatewayMAC, [4]byte{}, old, ip.As4())})
	sleep(g.ctx, askFor)

	g.hosts.mu.Lock()
	defer g.hosts.mu.Unlock()
	h := g.hosts.known[ip]
	switch {
	case h.mac != old: // a lease has settled it
	case h.heard.After(asked):
		h.asked = false
		g.hosts.known[ip] = h
	case h.fixed:
		g.fix(claimant, ip)
	default:
		g.hosts.known[ip] = host{mac: claimant, heard: time.Now()}
		g.stack.RemoveNeighbor(nic, ipv4.ProtocolNumber, ip) // it asks again
	}
}
