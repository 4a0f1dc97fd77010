// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"net/netip"
	"os"

	"tandem/internal/cluster/datapath"
	"tandem/internal/cluster/node/system"
	"tandem/internal/cluster/tunnel"
	"tandem/internal/host/route"
)

// Router is a World with routed cards. It decides where their packets go, so none passes a simulated tunnel endpoint.
type Router interface {
	DataPath(*Machine, netip.Addr) datapath.State
}

type serverDataPath struct {
	*daemon
	closed chan struct{}
}

func (d *daemon) OpenDataPath(func()) system.DataPath { return serverDataPath{d, make(chan struct{})} }

func (w serverDataPath) Keep(cards []datapath.Card, _ datapath.Cluster) (map[netip.Addr]datapath.State, error) {
	states := map[netip.Addr]datapath.State{}
	for _, c := range cards {
		for _, ip := range c.Addresses {
			states[ip] = datapath.State{Uplink: "eth0", OnLink: true}
			if c.Private {
				states[ip] = datapath.State{Private: true}
			} else if r, is := w.world.(Router); is {
				w.locked(func() { states[ip] = r.DataPath(w.machine, ip) })
			}
		}
	}
	return states, nil
}

func (w serverDataPath) Read([]byte) (int, error)        { <-w.closed; return 0, os.ErrClosed }
func (w serverDataPath) Write(frame []byte) (int, error) { return len(frame), nil }
func (w serverDataPath) Beacon(netip.Addr, string)       {}
func (w serverDataPath) Close()                          { close(w.closed) }

// VetRoute knows only the address with which the machine has joined.
func (d *daemon) VetRoute(c route.Config, _ []netip.Addr) (o datapath.Opinion) {
	if c.Has(netip.MustParseAddr(d.machine.Address)) {
		o.Refusal = "that is an address of this server"
	}
	return o
}

// serverTunnel is a machine's tunnel process, which lasts until the machine loses power.
type serverTunnel struct{ *daemon }

func (d *daemon) OpenTunnel(tunnel.Process) system.Tunnel { return serverTunnel{d} }

func (t serverTunnel) Keep(string, tunnel.Config) error {
	t.machine.tunnel.Store(true)
	return nil
}

func (t serverTunnel) Stop() { t.machine.tunnel.Store(false) }

func (t serverTunnel) Connected() (servers []string) {
	t.locked(func() {
		for _, m := range t.machine.cluster.Machines {
			if m != t.machine && t.machine.Tunnels(m) {
				servers = append(servers, m.Name)
			}
		}
	})
	return servers
}

// HasTunnel reports whether a machine's tunnel process runs.
func (m *Machine) HasTunnel() bool { return m.tunnel.Load() }

// Tunnels reports whether the packets of routed guests get from one machine to another. They take the cluster's network, and need no daemon.
func (m *Machine) Tunnels(to *Machine) bool { return m.HasTunnel() && to.HasTunnel() && m.Reaches(to) }
