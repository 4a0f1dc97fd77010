// SPDX-License-Identifier: Apache-2.0

// Package ingress makes a server an ingress to all routed guests of its cluster: the server accepts their packets from the
// network, wherever the guests run. It keeps the server's filters and routes (package datapath) in line with the records, and
// runs the tunnel to the other servers (package tunnel). The package comment of host/route has a diagram.
//
// # Why is each server an ingress, and not only the backup's?
//
// After a move the old server has no copy for a while, or never again, and that is just when the network still delivers there.
package ingress

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"tandem/client"
	"tandem/internal/base/release"
	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/datapath"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/system"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/tunnel"
	"tandem/internal/core/ft"
	"tandem/internal/host/route"
)

// beaconEvery is how soon an idle primary learns that the network has begun to deliver its packets to another server.
const beaconEvery = time.Second

// stuckTime is how long a copy may be silent or wait for a claim, before its server stops announcing the guest's address. A
// primary that is cut off from the cluster waits for its claim indefinitely, while its successor serves.
const stuckTime = time.Second

// Ingress forwards the packets of routed guests for this server. One goroutine calls Keep.
type Ingress struct {
	Changed controller.Signal // a network device has changed

	local   *local.Host
	records *records.Records
	peers   *peers.Peers
	health  *health.Monitor
	table   *processes.Table
	keyring *keyring.Keyring

	dataPath    system.DataPath // nil until the first pass
	tunnel      system.Tunnel
	resolved    map[string]netip.Addr // by the name that a server has for its address
	connected   []string              // the servers that the tunnel or a stream leads to
	missed      map[string]time.Time  // by server: since when it has been up, and not connected
	beaconed    time.Time
	unconfirmed map[string]time.Time // by VM: since when its copy here has been silent, or waiting for a claim
	dialers     map[string]dialer    // by server
	working     sync.WaitGroup

	guests atomic.Pointer[tunnel.Table]
	links  links
}

// New connects an Ingress to the parts that it uses.
func New(lh *local.Host, rc *records.Records, ps *peers.Peers, hm *health.Monitor, table *processes.Table, ring *keyring.Keyring) *Ingress {
	e := &Ingress{local: lh, records: rc, peers: ps, health: hm, table: table, keyring: ring, dialers: map[string]dialer{}, resolved: map[string]netip.Addr{}}
	e.guests.Store(new(tunnel.Table))
	e.tunnel = lh.System.OpenTunnel(tunnel.Process{Log: lh.Log, Dir: lh.Run, Command: e.tunnelCommand, StartTime: lh.System.StartTime})
	return e
}

// Keep is a controller's pass. It works with the last records that it has seen, however old they are.
func (e *Ingress) Keep(ctx context.Context) error {
	s := e.records.Last()
	if !e.knowsAll(s) {
		return nil
	}
	if e.dataPath == nil {
		e.dataPath = e.local.System.OpenDataPath(e.Changed.Raise)
		e.working.Go(e.passOn)
	}
	servers := e.records.SnapshotPeers(s)
	cluster := e.cluster(s)
	e.noteConnected(cluster.HasTunnelProcess)
	cards, guests := e.survey(s)
	if len(cards) == 0 || !cluster.HasTunnelProcess {
		e.tunnel.Stop()
	}
	states, err := e.dataPath.Keep(cards, cluster)
	if err != nil {
		return err
	}
	for ip, g := range guests {
		g.Filtered = g.Filtered || !states[ip].OnLink
		guests[ip] = g
	}
	e.health.SetDataPath(states)
	if len(cards) == 0 {
		servers = nil
	}
	err = e.keepTunnel(ctx, cluster.HasTunnelProcess, servers, slices.Collect(maps.Values(guests)))
	e.reportMissed(s, servers)
	e.beacon(guests, states)
	if len(cards) == 0 {
		return err
	}
	return errors.Join(err, e.storeNames(s))
}

// knowsAll reports whether the records are complete enough that the data path of any card which they lack may be removed.
func (e *Ingress) knowsAll(s *registry.Snapshot) bool {
	unknown := func(p processes.Replica) bool { _, known := s.VM(p.VM); return !known }
	if len(s.Nodes) == 0 && e.records.Self() != "" {
		return false
	}
	return e.records.Seen() != nil || !slices.ContainsFunc(e.table.Replicas(), unknown)
}

// survey lists the routed cards, and who has a copy of each.
func (e *Ingress) survey(s *registry.Snapshot) (cards []datapath.Card, guests map[netip.Addr]tunnel.Guest) {
	guests = map[netip.Addr]tunnel.Guest{}
	unconfirmed := map[string]time.Time{}
	for _, v := range s.VMs {
		cfg, routed := v.Spec.Route()
		own, here := e.table.ReplicaOf(v.Name)
		if !routed || v.Deleted && !here {
			continue
		}
		g := tunnel.Guest{Private: cfg.Private}
		for _, h := range e.records.SnapshotPeers(s) {
			hasCopy := s.Copies[v.Name][h.Name].Alive || s.Claims[v.Name].Node == h.Name && v.Power
			if hasCopy || e.records.Trouble() != nil { // without current records, any server may have one
				g.Copies = append(g.Copies, h.Name)
			}
		}
		if r := own.Status.Rehearsal; r != nil && r.RoutedMTU != 0 {
			cfg.MTU = r.RoutedMTU
		}
		if here && (own.Status.State == ft.Claiming.String() || time.Since(own.Heard) > silentTime) {
			unconfirmed[v.Name] = cmp.Or(e.unconfirmed[v.Name], time.Now())
		}
		since, isUnconfirmed := unconfirmed[v.Name]
		card := datapath.Card{Config: cfg, Running: own.Status.State != "", Stuck: isUnconfirmed && time.Since(since) >= stuckTime}
		card.Announced = here && !card.Stuck || slices.ContainsFunc(g.Copies, e.isConnected)
		for _, ip := range cfg.Addresses {
			g.Range, g.Filtered = cfg.Range(ip), s.AgentOf(v, ip).ID != ""
			card.HasAgent = card.HasAgent || g.Filtered
			guests[ip] = g
		}
		cards = append(cards, card)
	}
	e.unconfirmed = unconfirmed
	return cards, guests
}

// cluster describes the servers. The addresses at which they get pulses are those on the guests' networks.
func (e *Ingress) cluster(s *registry.Snapshot) (c datapath.Cluster) {
	c.Self = route.IDOf(e.records.Self())
	c.HasTunnelProcess = !slices.ContainsFunc(s.Nodes, func(h client.Node) bool { return !h.Witness && release.Number(h.Release) < tunnelRelease })
	for _, h := range e.records.SnapshotPeers(s) {
		address, _ := netip.ParseAddr(h.Address) // a name is in no subnet
		c.Others = append(c.Others, append([]netip.Addr{address.Unmap()}, h.PulseAddresses...))
	}
	return c
}

// beacon sends a packet to each address through the network, to find out where it arrives. It skips the address of a local
// primary on a LAN, because the server would get no answer to its ARP request for its own guest.
func (e *Ingress) beacon(guests map[netip.Addr]tunnel.Guest, states map[netip.Addr]datapath.State) {
	if time.Since(e.beaconed) < beaconEvery*9/10 {
		return
	}
	e.beaconed = time.Now()
	for _, ip := range slices.SortedFunc(maps.Keys(guests), netip.Addr.Compare) {
		g := states[ip]
		needsBeacon := !g.OnLink
		if !g.Primary {
			needsBeacon = slices.ContainsFunc(guests[ip].Copies, e.isConnected)
		}
		if g.Uplink != "" && needsBeacon {
			e.dataPath.Beacon(ip, g.Uplink)
		}
	}
}

// End closes the streams after the last pass. The tunnel process stays.
func (e *Ingress) End() {
	e.keepDialers(context.Background(), nil)
	if e.dataPath != nil {
		e.dataPath.Close()
	}
	e.working.Wait()
}
