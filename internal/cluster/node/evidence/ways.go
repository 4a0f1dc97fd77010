// SPDX-License-Identifier: Apache-2.0

package evidence

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"

	"github.com/vishvananda/netlink"

	"tandem/client"
	"tandem/internal/base/async"
	"tandem/internal/cluster/lan"
	"tandem/internal/cluster/probe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/servicecheck"
	"tandem/internal/core/vswitch"
	"tandem/internal/host/nic"
	"tandem/internal/services/netswitch"
)

// way is how a daemon reaches a guest on one kind of network.
type way interface {
	// ask sends a question to all of its stations at once.
	ask(context.Context, probe.Question) probe.Outcome
	// knock connects to the service port. Without a connection, the outcome says why.
	knock(ctx context.Context, q probe.Question, to netip.AddrPort) (net.Conn, probe.Outcome)
	// dial connects to a check's port, if that is sure to reach the guest and no other machine.
	dial(ctx context.Context, network string, q probe.Question, to netip.AddrPort) (net.Conn, error)
}

// ways implements nic.Cases.
type ways struct{ l *realLAN }

func (ways) None() way                 { return noWay{} }
func (ways) User() way                 { return noWay{} }
func (ways) Switch(s nic.Switch) way   { return switchWay{address: s.Address} }
func (w ways) Tap(nic.Tap) way         { return tapWay{w.l} }
func (w ways) Routed(r nic.Routed) way { return routedWay{w.l, r.Config} }

func (l *realLAN) wayTo(c nic.Card) way { return nic.Match[way](c.Network(), ways{l}) }

type noWay struct{}

func (noWay) ask(context.Context, probe.Question) probe.Outcome {
	return probe.Outcome{Impossible: true}
}

func (noWay) knock(context.Context, probe.Question, netip.AddrPort) (net.Conn, probe.Outcome) {
	return nil, probe.Outcome{}
}

func (noWay) dial(context.Context, string, probe.Question, netip.AddrPort) (net.Conn, error) {
	return nil, errNoCard
}

// switchWay has the switch make connections to the guest. Clients come the same way, so a failure counts as a refusal.
type switchWay struct {
	noWay
	address string
}

func (w switchWay) knock(ctx context.Context, _ probe.Question, to netip.AddrPort) (net.Conn, probe.Outcome) {
	c, err := netswitch.Reach(ctx, w.address, to)
	if err != nil {
		return nil, probe.Outcome{Refused: true}
	}
	return c, probe.Outcome{}
}

func (w switchWay) dial(ctx context.Context, network string, q probe.Question, to netip.AddrPort) (net.Conn, error) {
	switch {
	case !to.Addr().IsGlobalUnicast():
		return nil, errNoAddress
	case network == "udp":
		return nil, servicecheck.ErrNoUDP
	case q.MayBeOtherVM:
		return nil, errMayBeOtherVM
	}
	conn, err := netswitch.Reach(ctx, w.address, to)
	if err != nil {
		return nil, servicecheck.Failure("the switch can't connect to the port")
	}
	return conn, nil
}

// tapWay reaches a guest over its LAN.
type tapWay struct{ *realLAN }

func (tapWay) knock(ctx context.Context, q probe.Question, to netip.AddrPort) (net.Conn, probe.Outcome) {
	c, err := dialGuest(ctx, "tcp", q, to)
	routes, _ := netlink.RouteGet(to.Addr().AsSlice())
	return c, probe.Outcome{Refused: errors.Is(err, syscall.ECONNREFUSED), Impossible: errors.Is(err, errUnprivileged), Routed: len(routes) == 0 || routes[0].Gw != nil}
}

func (tapWay) dial(ctx context.Context, network string, q probe.Question, to netip.AddrPort) (net.Conn, error) {
	if !to.Addr().IsGlobalUnicast() {
		return nil, errNoAddress
	}
	if err := lan.CheckOwner(ctx, to.Addr(), q.Card.MAC); err != nil {
		return nil, err
	}
	conn, err := dialGuest(ctx, network, q, to)
	if err != nil {
		return nil, err
	}
	if err := lan.CheckOwner(ctx, to.Addr(), q.Card.MAC); err != nil { // another machine may have taken the address meanwhile
		conn.Close()
		return nil, err
	}
	return conn, nil
}

func (l tapWay) ask(ctx context.Context, q probe.Question) (o probe.Outcome) {
	port := l.port.Load()
	if port == nil {
		return probe.Outcome{Impossible: true}
	}
	errs := async.Map(q.Stations, func(station registry.Station) error { return port.Ask(ctx, l.request(q, station)) })
	o.Impossible = true
	for i, err := range errs {
		o.Impossible = o.Impossible && errors.Is(err, lan.ErrNoWay)
		if err == nil {
			o.Answering = append(o.Answering, q.Stations[i])
		}
	}
	return o
}

func (l tapWay) request(q probe.Question, to registry.Station) lan.Request {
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
