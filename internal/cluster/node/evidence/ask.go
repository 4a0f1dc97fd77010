// SPDX-License-Identifier: Apache-2.0

package evidence

import (
	"context"
	"net/netip"
	"sync/atomic"
	"time"

	"tandem/client"
	"tandem/internal/cluster/lan"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/probe"
	"tandem/internal/cluster/registry"
	"tandem/internal/services/netswitch"
)

// realLAN is the system.LAN of a real machine.
type realLAN struct {
	table *processes.Table
	port  atomic.Pointer[lan.Port] // nil until this machine is in a cluster, and without CAP_NET_RAW
}

// Open implements system.LAN.
func (l *realLAN) Open(host string, overhear func(probe.ARP), pulsed func(lan.Pulse)) (func(context.Context), error) {
	port, err := lan.Open(host, func(a lan.ARP) {
		overhear(probe.ARP{LAN: probe.LAN{Bridge: a.Bridge, VLAN: a.VLAN}, From: registry.Station{MAC: a.MAC.String(), IP: a.IP},
			Device: a.Device, Uplink: a.Uplink, Broadcast: a.Broadcast})
	}, pulsed)
	l.port.Store(port)
	return port.Serve, err
}

// AddressToward implements system.LAN.
func (*realLAN) AddressToward(host string) netip.Addr { return lan.AddressToward(host) }

// SendPulse implements system.LAN.
func (*realLAN) SendPulse(to netip.Addr, p lan.Pulse) { lan.SendPulse(to, p) }

// ExchangePulses implements system.LAN.
func (*realLAN) ExchangePulses(ctx context.Context, switchAddress string, own, other lan.Pulse) (time.Duration, error) {
	return netswitch.ExchangePulses(ctx, switchAddress, own, other)
}

// Call implements system.LAN.
func (l *realLAN) Call(lans []probe.LAN, machines []string, since time.Time) []string {
	port := l.port.Load()
	if port == nil {
		return nil
	}
	responded := port.Responded(machines, since)
	for _, at := range lans {
		port.Call(at.Bridge, at.VLAN)
	}
	return responded
}

// Ask sends a question to all of its stations at once.
func (l *realLAN) Ask(ctx context.Context, q probe.Question) (o probe.Outcome) {
	switch q.Test {
	case client.TestPort:
		return l.connect(ctx, q)
	case client.TestCheck:
		return l.check(ctx, q)
	}
	return l.wayTo(q.Card).ask(ctx, q)
}

// mayBeGuest reports whether the daemon may connect to an address. The guest chooses its address, and must not be able to lead
// the daemon to a loopback service or to a cloud's link-local metadata service.
func mayBeGuest(ip netip.Addr) bool { return ip.Is4() && ip.IsGlobalUnicast() }

// connect finds out whether somebody listens at a guest's service port.
func (l *realLAN) connect(ctx context.Context, q probe.Question) (o probe.Outcome) {
	ctx, cancel := context.WithTimeout(ctx, probe.AskTime)
	defer cancel()
	to := netip.AddrPortFrom(q.Stations[0].IP, q.Port)
	if !mayBeGuest(to.Addr()) {
		return o
	}
	c, o := l.wayTo(q.Card).knock(ctx, q, to)
	if c != nil {
		c.Close()
		o.Answering = q.Stations
	}
	return o
}
