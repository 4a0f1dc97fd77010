// SPDX-License-Identifier: Apache-2.0

package evidence

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"

	"tandem/client"
	"tandem/internal/cluster/lan"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/probe"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/vswitch"
	"tandem/internal/services/netswitch"
)

// realLAN is the system.LAN of a real machine.
type realLAN struct {
	table *processes.Table
	port  atomic.Pointer[lan.Port] // nil until this machine is in a cluster, and without CAP_NET_RAW
}

// Open implements system.LAN.
func (l *realLAN) Open(host string, overhear func(probe.ARP)) (func(context.Context), error) {
	port, err := lan.Open(host, func(a lan.ARP) {
		overhear(probe.ARP{LAN: probe.LAN{Bridge: a.Bridge, VLAN: a.VLAN}, From: registry.Station{MAC: a.MAC.String(), IP: a.IP},
			Device: a.Device, Uplink: a.Uplink, Broadcast: a.Broadcast})
	})
	l.port.Store(port)
	return port.Serve, err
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
		return connect(ctx, q)
	case client.TestCheck:
		return l.check(ctx, q)
	}
	if cfg, routed := q.Card.Route(); routed {
		return l.askRouted(ctx, q, cfg)
	}
	port := l.port.Load()
	if port == nil {
		return probe.Outcome{Impossible: true}
	}
	errs := make([]error, len(q.Stations))
	var wg sync.WaitGroup
	for i, station := range q.Stations {
		wg.Go(func() { errs[i] = port.Ask(ctx, l.request(q, station)) })
	}
	wg.Wait()
	o.Impossible = true
	for i, err := range errs {
		o.Impossible = o.Impossible && errors.Is(err, lan.ErrNoWay)
		if err == nil {
			o.Answering = append(o.Answering, q.Stations[i])
		}
	}
	return o
}

func (l *realLAN) request(q probe.Question, to registry.Station) lan.Request {
	r := lan.Request{Bridge: q.LAN.Bridge, VLAN: q.LAN.VLAN, MAC: vswitch.Broadcast, IP: to.IP, Wait: probe.AskTime,
		Ping: q.Test == client.TestPing, Size: q.Size, Outside: !q.Test.AsksGuest()}
	if mac, err := net.ParseMAC(to.MAC); err == nil {
		r.MAC = vswitch.MAC(mac)
	}
	if cfg, _ := q.Card.Tap(); q.Local && q.Test.AsksGuest() {
		r.Tap = cfg.Name
	}
	if q.Test == client.TestGuestMAC { // only the primary knows whether it may still speak for the guest
		r.From, r.Send = q.Card.MAC, func() error {
			p, err := l.table.PrimaryHere(q.VM)
			if err != nil {
				return err
			}
			return p.Client.AskNeighbour(q.Segment.Card, q.Segment.VLAN, to.MAC, to.IP)
		}
	}
	return r
}

// mayBeGuest reports whether the daemon may connect to an address. The guest chooses its address, and must not be able to lead
// the daemon to a loopback service or to a cloud's link-local metadata service.
func mayBeGuest(ip netip.Addr) bool { return ip.Is4() && ip.IsGlobalUnicast() }

// connect finds out whether somebody listens at a guest's service port.
func connect(ctx context.Context, q probe.Question) (o probe.Outcome) {
	ctx, cancel := context.WithTimeout(ctx, probe.AskTime)
	defer cancel()
	to := netip.AddrPortFrom(q.Stations[0].IP, q.Port)
	if !mayBeGuest(to.Addr()) {
		return o
	}
	var c net.Conn
	var err error
	if address, ok := q.Card.Switch(); ok {
		c, err = netswitch.Reach(ctx, address, to)
		o.Refused = err != nil // clients come the same way
	} else if cfg, ok := q.Card.Route(); ok {
		c, err = dialRouted(ctx, "tcp", cfg, to)
		o.Refused, o.Impossible = errors.Is(err, syscall.ECONNREFUSED), isObstacle(err)
	} else if _, ok := q.Card.Tap(); ok {
		c, err = (&net.Dialer{}).DialContext(ctx, "tcp", to.String())
		routes, _ := netlink.RouteGet(to.Addr().AsSlice())
		o.Refused, o.Routed = errors.Is(err, syscall.ECONNREFUSED), len(routes) == 0 || routes[0].Gw != nil
	}
	if err == nil && c != nil {
		c.Close()
		o.Answering = q.Stations
	}
	return o
}
