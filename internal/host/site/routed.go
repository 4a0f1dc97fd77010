// SPDX-License-Identifier: Apache-2.0

package site

import (
	"cmp"
	"errors"
	"sync"

	"tandem/internal/core/drops"
	"tandem/internal/core/vswitch"
	"tandem/internal/core/world"
	"tandem/internal/host/route"
	"tandem/internal/host/tap"
)

// routedCard holds the port of a VM's routed card. A backup opens it at its start, while it still has the rights.
type routedCard struct {
	names string // Config.Names

	mu      sync.Mutex
	port    *route.Port
	changed *route.Config // what Reroute has given instead of the slot's settings
	slot    int
	started bool // the replica has the port
	dropped drops.Counter
}

func (r *routedCard) prepare(cfg route.Config, slot int, mac vswitch.MAC) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.port == nil || r.started {
		r.slot, r.started = slot, false
		r.port, err = route.Open(*cmp.Or(r.changed, &cfg), mac, r.names)
	}
	return err
}

func (r *routedCard) start(cfg route.Config, slot int, mac vswitch.MAC, loop *tap.Loop) (world.Network, error) {
	if err := r.prepare(cfg, slot, mac); err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.started = true
	r.port.CountDropsIn(&r.dropped)
	if err := r.port.Start(loop); err != nil {
		return nil, errors.Join(err, r.port.Close())
	}
	return r.port, nil
}

func (r *routedCard) release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.port != nil {
		r.port.Close()
		r.port = nil
	}
}

// SizeRoutedCard tells the routed card, if there is one, its MTU. mtus has that of the device in each slot, or 0 for the default.
func (s *Site) SizeRoutedCard(mtus []uint16) {
	r := &s.routed
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.port != nil && r.slot < len(mtus) {
		r.port.LimitMTU(int(mtus[r.slot]))
	}
}

// RoutedMTU returns the MTU of the routed card, or 0 if there is none. Any goroutine may call it.
func (s *Site) RoutedMTU() int {
	r := &s.routed
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.port == nil {
		return 0
	}
	return r.port.MTU()
}

// Route returns the settings of the routed card, or "" if there is none. Any goroutine may call it.
func (s *Site) Route() string {
	r := &s.routed
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.port == nil {
		return ""
	}
	return r.port.Settings().String()
}

// Reroute changes the settings of the routed card. Any goroutine may call it.
func (s *Site) Reroute(settings string) error {
	cfg, err := route.Parse(settings)
	if err != nil {
		return err
	}
	r := &s.routed
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.port == nil {
		return errors.New("this copy has no routed card")
	}
	if err := r.port.Configure(cfg); err != nil {
		return err
	}
	r.changed = &cfg
	s.cfg.Wake()
	return nil
}

// Arrivals says by which ways packets reach the routed card of a primary. Any goroutine may call it.
func (s *Site) Arrivals() []route.Arrival {
	r := &s.routed
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.port == nil || !r.started {
		return nil
	}
	return r.port.Arrivals()
}

// Dropped returns the counter of the packets that the cards drop. Only the replica's loop may use it.
func (s *Site) Dropped() *drops.Counter { return &s.routed.dropped }
