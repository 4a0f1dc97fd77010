// SPDX-License-Identifier: Apache-2.0

package evidence

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/lan"
	"tandem/internal/cluster/probe"
	"tandem/internal/core/vswitch"
	"tandem/internal/host/route"
)

// askRouted sends probes to the addresses of a routed card. From another host, all of them must be answered.
func (l *realLAN) askRouted(ctx context.Context, q probe.Question, cfg route.Config) (o probe.Outcome) {
	network, _ := route.Survey() // without it, the probes have the usual size
	if q.Test == client.TestUnique {
		return l.askForDuplicates(ctx, q, network)
	}
	size := network.MTUFor(cfg)
	if q.Local {
		size = 0
	}
	errs := make([]error, len(q.Stations))
	var wg sync.WaitGroup
	for i, station := range q.Stations {
		wg.Go(func() { errs[i] = route.Ask(ctx, station.IP, size, probe.AskTime) })
		if uplink, onLink := network.Uplink(station.IP); onLink && !q.Local && l.port.Load() != nil { // the primary reports whether that arrives
			wg.Go(func() {
				_ = l.port.Load().Ask(ctx, lan.Request{Bridge: uplink.Name, MAC: vswitch.Broadcast, IP: station.IP})
			})
		}
	}
	wg.Wait()
	missed := false
	for i, err := range errs {
		_, onLink := network.Uplink(q.Stations[i].IP)
		o.Routed = o.Routed || !q.Local && !onLink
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

// dialRouted connects to a routed guest. The operator, not the guest, has chosen its address, so a connection may pass routers.
func dialRouted(ctx context.Context, network string, cfg route.Config, to netip.AddrPort) (net.Conn, error) {
	if !cfg.Has(to.Addr()) {
		return nil, errMayBeOtherVM
	}
	if route.IsOwn(to.Addr()) {
		return nil, lan.ErrOtherMachine
	}
	return (&net.Dialer{}).DialContext(ctx, network, to.String())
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
