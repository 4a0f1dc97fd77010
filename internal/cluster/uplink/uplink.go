// SPDX-License-Identifier: Apache-2.0

// Package uplink finds out whether a bridge reaches the LAN. A carrier is not enough, because the switch
// behind it may be dead. So it sends ARP requests through the bridge, as the ARP monitor of Linux's
// bonding driver does, but needs no configuration: it asks the gateway, the other hosts of the cluster,
// and whoever it has seen on the LAN. This package only decides whom to ask, and package lan sends and receives.
package uplink

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"tandem/internal/cluster/lan"
	"tandem/internal/host/rtnl"
)

// DefaultTimeout is the default of Config.Timeout.
const DefaultTimeout = 5 * time.Second

// Config says how bridges are watched.
type Config struct {
	Targets []netip.Addr  // if any are in a bridge's subnets, or it has no address, only their answers count
	Timeout time.Duration // without an answer, after which the LAN is lost
}

// Errors of Watch.Look.
var (
	ErrNoCarrier = errors.New("no carrier")
	ErrSilent    = errors.New("nothing on the LAN answers through it")
)

// Watch watches one bridge. It is used by one goroutine at a time.
type Watch struct {
	bridge  string
	cfg     Config
	monitor monitor
}

// New returns a Watch, which is to be closed after use.
func New(bridge string, cfg Config) *Watch { return &Watch{bridge: bridge, cfg: cfg} }

// Close stops listening to the bridge.
func (w *Watch) Close() {
	if port := lan.Serving(); port != nil {
		port.Ignore(w.bridge)
	}
}

// Look takes the answers that have come, sends the requests that are due, and returns why the bridge
// does not reach the LAN. It is to be called several times a second. Hosts are the addresses of the
// cluster's machines. Guests are not asked, because they may run on this host. Bridges is how many
// this host watches, because they may share one switch port.
func (w *Watch) Look(now time.Time, hosts []netip.Addr, guests []MAC, bridges int) error {
	network, err := rtnl.Current()
	if err != nil {
		return nil // that says nothing about the LAN
	}
	var packets []packet
	var received uint64
	port, bridge := lan.Serving(), network.Named(w.bridge)
	if port != nil {
		packets, received = port.Heard(w.bridge)
	}
	switch ports, carrier := portsOf(network.Devices, bridge); {
	case bridge.Index == 0:
		return errors.New("there is no such interface")
	case !bridge.Up:
		return errors.New("the interface is down")
	case len(ports) > 0 && !carrier:
		w.monitor.pause(now)
		return fmt.Errorf("%w on %s: check the cable and the switch port", ErrNoCarrier, strings.Join(ports, " and "))
	case port == nil || !bridge.Ethernet: // only the carrier is watched
		return nil
	}
	m := &w.monitor
	m.self.MAC, m.guests, m.bridges = bridge.MAC, guests, bridges
	if len(m.round) == 0 && m.discovers(now) || !m.self.IP.IsValid() {
		w.survey(network, bridge, hosts)
	}
	for _, p := range m.step(now, packets, received) {
		port.Tell(bridge.Index, p)
	}
	if m.silent(now, w.cfg.Timeout) {
		return fmt.Errorf("%w: check the switch that it is connected to", ErrSilent)
	}
	return nil
}

// Answered returns when the LAN has last answered. It is zero if it never has.
func (w *Watch) Answered() time.Time { return w.monitor.answered }

// portsOf lists the ports of a bridge that are not taps, and reports whether one has a carrier. Any other device is its own port.
func portsOf(devices []rtnl.Device, bridge rtnl.Device) (names []string, carrier bool) {
	for _, d := range devices {
		isPort := d.Master == bridge.Index && d.Kind != "tuntap"
		isOwnPort := d.Index == bridge.Index && d.Kind != "bridge"
		if isPort || isOwnPort {
			names, carrier = append(names, d.Name), carrier || d.Carrier
		}
	}
	return names, carrier
}

// survey finds the bridge's own address, and the addresses that are worth asking for.
func (w *Watch) survey(network rtnl.State, bridge rtnl.Device, hosts []netip.Addr) {
	m := &w.monitor
	own := slices.DeleteFunc(slices.Clone(bridge.Subnets), func(p netip.Prefix) bool { return !p.Addr().Is4() })
	m.self.IP = placeholderIP(m.self.MAC)
	if len(own) > 0 {
		m.self.IP = own[0].Addr()
	}
	remote := func(ip netip.Addr) bool {
		return !ip.Is4() || len(own) > 0 && !slices.ContainsFunc(own, func(p netip.Prefix) bool { return p.Contains(ip) && p.Addr() != ip })
	}
	m.seeds = slices.DeleteFunc(slices.Clone(w.cfg.Targets), remote)
	m.onlySeeds = len(m.seeds) > 0
	if m.onlySeeds {
		return
	}
	for _, r := range slices.Backward(network.Routes) { // the widest first
		for _, h := range r.Hops {
			if h.Device == bridge.Index && !remote(h.Router) && !slices.Contains(m.seeds, h.Router) && len(m.seeds) < maxNeighbours {
				m.seeds = append(m.seeds, h.Router)
			}
		}
	}
	if len(own) > 0 {
		m.seeds = append(m.seeds, slices.DeleteFunc(slices.Clone(hosts), remote)...)
	}
	neighbours := rtnl.Neighbours(bridge.Index)
	for _, ip := range slices.SortedFunc(maps.Keys(neighbours), netip.Addr.Compare) {
		if ip.Is4() {
			m.learn(station{MAC: neighbours[ip], IP: ip})
		}
	}
}
