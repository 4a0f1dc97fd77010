// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"strings"
	"time"

	"tandem/netswitch"
	"tandem/node/health"
	"tandem/node/observe"
	"tandem/vmspec"
)

// service is what is known of the port at which a VM is to answer. The host of each copy
// looks now and then whether somebody takes a connection there, as create --wait-port does.
// A backup's host does so over the LAN, and so sees what a client sees.
type service struct {
	owner   string // the token of the primary
	port    uint16
	asked   time.Time
	under   bool  // a probe is
	missed  int   // probes since the last answer
	answers *bool // nil: not known
	worked  bool  // it has answered at some time, so this host has a route to it
	alone   int   // probes in a row that it answered while it did not answer a backup's host
}

// found notes what a probe found. One that is missed among others says more of the
// probe than of the service.
func (s *service) found(yes bool) {
	s.under = false
	if yes {
		s.missed, s.worked = 0, true
	} else {
		s.missed, s.alone = s.missed+1, 0
	}
	if yes || s.missed > 1 || s.answers == nil {
		s.answers = &yes
	}
}

// down reports a service that has stopped answering.
func (s *service) down() bool { return s.worked && !*s.answers }

// cutOff reports a service that answers only on its own host. After four probes, the other host would have noticed a recovery too.
func (s *service) cutOff() bool { return s.alone >= 4 }

const (
	probeEvery = 5 * time.Second
	probeTime  = 2 * time.Second // also the distance between probes while some host gets no answer
)

// ProbeServices checks the services of the copies on this host, where that is due.
func (tb *Table) ProbeServices(now time.Time) {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	for _, p := range tb.procs {
		if p.alive && p.status.State != "" {
			tb.probe(p, now)
		}
	}
}

// probe begins to look, if it is time to. tb.mu is held.
func (tb *Table) probe(p *process, now time.Time) {
	view := tb.records.Newest()
	s, owner := &p.service, view.Claims[p.VM].Owner
	v, _ := view.VM(p.VM)
	if s.port != v.Spec.Service || s.owner != owner {
		*s = service{owner: owner, port: v.Spec.Service}
	}
	if s.port != 0 && tb.health.LacksLAN(v.Spec) { // the primary's host would still reach the guest, but no client does
		if s.answers = new(false); owner != p.Token {
			*s = service{}
		}
		return
	}
	pause := probeEvery
	if s.worked && s.missed > 0 || health.MissedBy(view.Copies[p.VM], tb.records.Self()) != "" {
		pause = probeTime
	}
	if s.port == 0 || s.under || now.Sub(s.asked) < pause {
		return
	}
	s.under, s.asked = true, now
	port, address := s.port, cmp.Or(p.status.GuestAddress, observe.GuestOf(view, p.VM, tb.records.Self()))
	tb.local.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), probeTime)
		defer cancel()
		yes := answers(ctx, vmspec.FirstNetwork(v.Spec), address, port)
		tb.mu.Lock()
		defer tb.mu.Unlock()
		if s.port == port && s.owner == owner {
			if s.alone++; owner != p.Token || health.MissedBy(tb.records.Newest().Copies[p.VM], tb.records.Self()) == "" {
				s.alone = 0
			}
			s.found(yes)
		}
	})
}

// answers reports that somebody takes connections at a port of a guest.
func answers(ctx context.Context, network, address string, port uint16) bool {
	ip, err := netip.ParseAddr(address)
	if err != nil || !guestly(ip) {
		return false
	}
	to := netip.AddrPortFrom(ip, port)
	var c net.Conn
	switch kind, at, _ := strings.Cut(network, ":"); kind {
	case "switch":
		c, err = netswitch.Reach(ctx, at, to)
	case "tap":
		c, err = (&net.Dialer{}).DialContext(ctx, "tcp", to.String())
	default:
		return false
	}
	if err != nil {
		return false
	}
	c.Close()
	return true
}

// guestly reports that an address can be a guest's. It is the guest that says which it has,
// and it shall lead the daemon neither to what listens on this host alone, nor to what a
// cloud tells its machines.
func guestly(ip netip.Addr) bool { return ip.Is4() && ip.IsGlobalUnicast() }
