// SPDX-License-Identifier: Apache-2.0

package evidence

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"tandem/client"
	"tandem/internal/cluster/lan"
	"tandem/internal/cluster/probe"
	"tandem/internal/core/vswitch"
	"tandem/internal/host/route"
)

// routedWay reaches a guest at the addresses of its routed card.
type routedWay struct {
	*realLAN
	cfg route.Config
}

// ask sends probes to the card's addresses. From another host, all of them must be answered.
func (l routedWay) ask(ctx context.Context, q probe.Question) (o probe.Outcome) {
	network, _ := route.Survey() // without it, the probes have the usual size
	if q.Test == client.TestUnique {
		return l.askForDuplicates(ctx, q, network)
	}
	size := network.MTUFor(l.cfg)
	if q.Local {
		size = 0
	}
	errs := make([]error, len(q.Stations))
	var wg sync.WaitGroup
	for i, station := range q.Stations {
		wg.Go(func() { errs[i] = route.Ask(ctx, station.IP, size, probe.AskTime) })
		isFirst := i == 0 || q.Stations[i-1].IP.Is4() != station.IP.Is4()                                        // one broadcast for each IP version shows as much as several
		if uplink, onLink := network.Uplink(station.IP); onLink && isFirst && !q.Local && l.port.Load() != nil { // the primary reports whether that arrives
			wg.Go(func() {
				_ = l.port.Load().Ask(ctx, lan.Request{Bridge: uplink.Name, MAC: vswitch.Broadcast, IP: station.IP})
			})
		}
	}
	wg.Wait()
	missed := false
	for i, err := range errs {
		_, onLink := network.Uplink(q.Stations[i].IP)
		o.Routed = o.Routed || !q.Local && !onLink && !l.cfg.Private
		missed = missed || errors.Is(err, route.ErrSilent)
		if err == nil {
			o.Answering = append(o.Answering, q.Stations[i])
		}
	}
	o.Impossible = !missed && len(o.Answering) == 0
	if missed && !q.Local {
		o.Answering = nil
	}
	return o
}

// askForDuplicates asks the LAN for the addresses that are in one of this server's subnets. The answers are only overheard.
func (l *realLAN) askForDuplicates(ctx context.Context, q probe.Question, network route.Network) (o probe.Outcome) {
	port := l.port.Load()
	o.Impossible = true
	for _, station := range q.Stations {
		if uplink, onLink := network.Uplink(station.IP); onLink && port != nil {
			err := port.Ask(ctx, lan.Request{Bridge: uplink.Name, MAC: vswitch.Broadcast, IP: station.IP, Wait: probe.AskTime / 2})
			o.Impossible = o.Impossible && errors.Is(err, lan.ErrNoWay)
		}
	}
	return o
}

func (l routedWay) knock(ctx context.Context, q probe.Question, to netip.AddrPort) (net.Conn, probe.Outcome) {
	c, err := l.dial(ctx, "tcp", q, to)
	return c, probe.Outcome{Refused: errors.Is(err, syscall.ECONNREFUSED), Impossible: isObstacle(err)}
}

// dial may pass routers, because the operator, not the guest, has chosen the address.
func (l routedWay) dial(ctx context.Context, network string, q probe.Question, to netip.AddrPort) (net.Conn, error) {
	if !l.cfg.Owns(to.Addr()) {
		return nil, errMayBeOtherVM
	}
	if route.IsOwn(to.Addr()) {
		return nil, lan.ErrOtherMachine
	}
	return dialGuest(ctx, network, q, to)
}

// askUplink finds out whether any machine answers ARP on the uplink of a routed address. The check of that uplink sends the
// requests, but passes on a carrier alone where nothing has ever answered.
func (ec *Collector) askUplink(q probe.Question) probe.Outcome {
	switch answered, watched := ec.health.UplinkAnswered(q.Stations[0].IP); {
	case !watched || !q.Stations[0].IP.Is4():
		return probe.Outcome{Impossible: true}
	case time.Since(answered) < ec.local.LAN.Timeout:
		return probe.Outcome{Answering: q.Stations}
	}
	return probe.Outcome{}
}
