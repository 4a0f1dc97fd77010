// SPDX-License-Identifier: Apache-2.0

package route

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"
	"time"
)

// layout is a card's settings at one moment, with the state of each address. A change of the settings makes a new layout.
type layout struct {
	Config               // with the MTU in force
	addresses []*address // in the order of Config.Addresses
	since     time.Time
}

// changed returns the layout for other settings. An address that stays keeps its state.
func (l *layout) changed(cfg Config) *layout {
	next := &layout{Config: cfg, since: time.Now()}
	for _, ip := range cfg.Addresses {
		next.addresses = append(next.addresses, cmp.Or(l.address(ip), newAddress(ip)))
	}
	return next
}

// address returns the state of one of the guest's Addresses, or nil if ip is not among those.
func (l *layout) address(ip netip.Addr) *address {
	if at := slices.Index(l.Addresses, ip); at >= 0 {
		return l.addresses[at]
	}
	return nil
}

// owner is like address, but also finds the address that stands for the prefix which contains ip.
func (l *layout) owner(ip netip.Addr) *address {
	if a := l.address(ip); a != nil {
		return a
	}
	if at := slices.IndexFunc(l.Addresses, l.Range(ip).Contains); at >= 0 {
		return l.addresses[at]
	}
	return nil
}

// Configure changes the card's addresses, MTU and DNS servers. Any goroutine may call it.
func (p *Port) Configure(cfg Config) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if cfg.Device() != p.device || cfg.Private != p.wanted.Private {
		return errors.New("this copy has another routed card: restart the VM")
	}
	p.wanted = cfg
	p.publish()
	return nil
}

// LimitMTU gives the port the largest MTU that the guest's driver accepts, or 0 if the driver has no limit. A backup learns that
// only from its clone. Any goroutine may call it.
func (p *Port) LimitMTU(mtu int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.driverMTU = mtu
	p.publish()
}

// publish needs p.mu.
func (p *Port) publish() {
	cfg := p.wanted
	cfg.MTU = min(cfg.MTUOrUsual(), cmp.Or(p.driverMTU, maxMTU))
	p.layout.Store(p.layout.Load().changed(cfg))
}

// Settings returns what Open or Configure was given last.
func (p *Port) Settings() Config {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.wanted
}

// MTU returns the size of the largest packet that the guest may send.
func (p *Port) MTU() int { return p.layout.Load().MTU }

// adopt gives the gateway the newest layout, and tells the guest of a change.
func (p *Port) adopt() *gateway {
	g := p.gateway
	if l := p.layout.Load(); l != g.layout {
		g.layout = l
		p.advertise.Store(true)
	}
	return g
}
