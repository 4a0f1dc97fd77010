// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"cmp"
	"context"
	"maps"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/base/release"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/tunnel"
	"tandem/internal/cluster/vmspec"
)

// tunnelRelease is the first that has a tunnel process.
const tunnelRelease release.Number = 12

// missedTime is how long a server may be up and not connected before the status says so.
const missedTime = 15 * time.Second

// keepTunnel connects this server with some others: by the tunnel process, or else by streams.
func (e *Ingress) keepTunnel(ctx context.Context, hasProcess bool, servers []client.Node, guests []tunnel.Guest) error {
	e.guests.Store(tunnel.NewTable(e.records.Self(), guests))
	if !hasProcess || len(guests) == 0 {
		e.keepDialers(ctx, servers)
		return nil
	}
	e.keepDialers(ctx, nil)
	cfg, address := tunnel.Config{Self: e.records.Self(), Key: e.keyring.State().Seed, Guests: guests}, e.records.Settings().Address
	own := e.resolve(ctx, address)
	for _, h := range servers {
		ip := e.resolve(ctx, h.Address)
		cfg.Peers = append(cfg.Peers, tunnel.Peer{Name: h.Name, Address: netip.AddrPortFrom(ip, tunnel.Port), Key: h.MachineKey})
		if ip.IsValid() && ip.Is4() != own.Is4() {
			address = "" // only a socket without an address has both IP versions
		}
	}
	return e.tunnel.Keep(address, cfg)
}

// resolve returns the IP address of a server. It asks for that of a name only while no link leads there.
func (e *Ingress) resolve(ctx context.Context, address string) netip.Addr {
	if ip, err := netip.ParseAddr(address); err == nil {
		return ip
	}
	if _, known := e.resolved[address]; !known || len(e.missed) > 0 {
		ctx, cancel := context.WithTimeout(ctx, local.Tick)
		defer cancel()
		if list, err := net.DefaultResolver.LookupNetIP(ctx, "ip", address); err == nil {
			e.resolved[address] = slices.MinFunc(list, func(a, b netip.Addr) int { return a.Unmap().Compare(b.Unmap()) }).Unmap()
		}
	}
	return e.resolved[address]
}

func (e *Ingress) tunnelCommand() (*exec.Cmd, error) {
	program, err := e.local.OwnProgram()
	return &exec.Cmd{Path: program, Args: []string{e.local.Executable, "replica", "tunnel", "--confine", cmp.Or(e.local.Confine, "auto")},
		Env: []string{}, Dir: "/", SysProcAttr: e.local.PrivateAccount().Attributes(nil, vmspec.Spec{})}, err
}

func (e *Ingress) noteConnected(hasProcess bool) {
	now := e.links.connected()
	if hasProcess {
		now = e.tunnel.Connected()
	}
	if slices.Sort(now); !slices.Equal(now, e.connected) {
		e.local.Log.Info("the links of the tunnel have changed", "to", now)
	}
	e.connected = now
}

func (e *Ingress) isConnected(server string) bool { return slices.Contains(e.connected, server) }

// reportMissed tells the status which of some servers have been up for a while, and are not connected.
func (e *Ingress) reportMissed(s *registry.Snapshot, servers []client.Node) {
	missed := map[string]time.Time{}
	for _, h := range servers {
		if _, up := s.Alive[h.Name]; up && e.records.Trouble() == nil && !e.isConnected(h.Name) {
			missed[h.Name] = cmp.Or(e.missed[h.Name], time.Now())
		}
	}
	e.missed = missed
	e.health.SetNoTunnel(slices.DeleteFunc(slices.Sorted(maps.Keys(missed)), func(server string) bool { return time.Since(missed[server]) < missedTime }))
}
