// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"net/netip"
	"os"

	"tandem/internal/cluster/node/system"
	"tandem/internal/cluster/wiring"
	"tandem/internal/host/route"
)

// Router is a World with routed cards. It decides where their packets go, so none passes a simulated door.
type Router interface {
	Wiring(*Machine, netip.Addr) wiring.State
}

type serverWiring struct {
	*daemon
	closed chan struct{}
}

func (d *daemon) Wire(func()) system.Wiring { return serverWiring{d, make(chan struct{})} }

func (w serverWiring) Keep(cards []wiring.Card, _ wiring.Cluster) (map[netip.Addr]wiring.State, error) {
	states := map[netip.Addr]wiring.State{}
	for _, c := range cards {
		for _, ip := range c.Addresses {
			states[ip] = wiring.State{Uplink: "eth0", OnLink: true}
			if c.Private {
				states[ip] = wiring.State{Private: true}
			} else if r, is := w.world.(Router); is {
				w.locked(func() { states[ip] = r.Wiring(w.machine, ip) })
			}
		}
	}
	return states, nil
}

func (w serverWiring) Read([]byte) (int, error)        { <-w.closed; return 0, os.ErrClosed }
func (w serverWiring) Write(frame []byte) (int, error) { return len(frame), nil }
func (w serverWiring) Beacon(netip.Addr, string)       {}
func (w serverWiring) Close()                          { close(w.closed) }

// VetRoute knows only the address with which the machine has joined.
func (d *daemon) VetRoute(c route.Config, _ []netip.Addr) (o wiring.Opinion) {
	if c.Has(netip.MustParseAddr(d.machine.Address)) {
		o.Refusal = "that is an address of this server"
	}
	return o
}
