// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"cmp"
	"context"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"

	"tandem/internal/cluster/lan"
	"tandem/internal/cluster/node/system"
	"tandem/internal/cluster/paths"
	"tandem/internal/cluster/probe"
	"tandem/internal/cluster/uplink"
	"tandem/internal/host/tap"
)

func (d *daemon) CheckBridge(tap.Config) error            { return nil }
func (d *daemon) RestoreTap(tap.Config) ([]string, error) { return nil, nil }

func (d *daemon) Open(_ string, overhear func(probe.ARP), pulsed func(lan.Pulse)) (func(context.Context), error) {
	d.locked(func() { d.overhear, d.pulsed = overhear, pulsed })
	return func(context.Context) {}, nil
}

func (d *daemon) Call(lans []probe.LAN, machines []string, since time.Time) (responded []string) {
	d.locked(func() {
		for _, m := range d.Machines {
			if len(lans) > 0 && m.Runs() && d.world.Carries(d.machine, m) && d.world.Carries(m, d.machine) {
				d.responded[m.Name] = time.Now()
			}
		}
		responded = slices.DeleteFunc(slices.Clone(machines), func(name string) bool { return !d.responded[name].After(since) })
	})
	return responded
}

// clientAddress is a machine's address on the clients' network.
func (m *Machine) clientAddress() netip.Addr {
	return netip.AddrFrom4([4]byte{203, 0, 113, netip.MustParseAddr(m.Address).As4()[3]})
}

func (d *daemon) AddressToward(string) netip.Addr { return d.machine.clientAddress() }

func (d *daemon) SendPulse(to netip.Addr, p lan.Pulse) {
	var pulsed func(lan.Pulse)
	d.locked(func() {
		for _, m := range d.Machines {
			if m.clientAddress() == to && m.Runs() && !m.DropsPulses && d.life.Err() == nil && d.world.Carries(d.machine, m) {
				pulsed = m.daemon.pulsed
			}
		}
	})
	if pulsed != nil {
		pulsed(p)
	}
}

func (d *daemon) ExchangePulses(_ context.Context, _ string, own, other lan.Pulse) (age time.Duration, err error) {
	d.locked(func() {
		if d.life.Err() != nil || !d.world.Carries(d.machine, d.machine) {
			err = syscall.EHOSTUNREACH
			return
		}
		d.switchPulses[own] = time.Now()
		at, heard := d.switchPulses[other]
		if age = time.Since(at); !heard {
			err = os.ErrNotExist
		}
	})
	return age, err
}

// Overhear lets a machine's daemon see an ARP packet.
func (m *Machine) Overhear(a probe.ARP) {
	if m.Runs() && m.daemon.overhear != nil {
		m.daemon.overhear(a)
	}
}

// Ask takes as long as a real question if there is no answer, and tries twice in that time.
func (d *daemon) Ask(ctx context.Context, q probe.Question) (o probe.Outcome) {
	for range 2 {
		if d.locked(func() { o = d.world.Ask(d.machine, q) }); len(o.Answering) > 0 || o.Refused || o.Impossible {
			break
		}
		select {
		case <-ctx.Done():
		case <-time.After(cmp.Or(q.Check.Timeout, probe.AskTime) / 2):
		}
	}
	return o
}

type bridgeWatch struct {
	*daemon
	timeout time.Duration
	heard   time.Time
}

func (d *daemon) WatchBridge(_ string, cfg uplink.Config) system.BridgeWatch {
	return &bridgeWatch{daemon: d, timeout: cfg.Timeout}
}

func (w *bridgeWatch) Close()              {}
func (w *bridgeWatch) Answered() time.Time { return w.heard }

func (w *bridgeWatch) Look(now time.Time, _ []netip.Addr, _ []uplink.MAC, _ int) (err error) {
	w.locked(func() {
		if w.world.HearsLAN(w.machine) {
			w.heard = now
		} else if !w.heard.IsZero() && now.Sub(w.heard) >= w.timeout {
			err = uplink.ErrSilent
		}
	})
	return err
}

type linkWatch struct {
	*daemon
	peers map[string]paths.Host
	heard map[string]time.Time
}

func (d *daemon) WatchLinks(paths.Host, *slog.Logger, func(string)) system.LinkWatch {
	return &linkWatch{daemon: d, heard: map[string]time.Time{}}
}

func (w *linkWatch) SetPeers(peers map[string]paths.Host, _ ...string) { w.peers = peers }
func (w *linkWatch) Run(context.Context)                               {}

func (w *linkWatch) States() (list []paths.State) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range w.Machines {
		if w.peers[m.Name] != nil && m.Runs() && w.machine.Reaches(m) {
			w.heard[m.Name] = time.Now()
		}
		switch heard := w.heard[m.Name]; {
		case time.Since(heard) < time.Second:
			list = append(list, paths.State{Peer: m.Name})
		case !heard.IsZero():
			list = append(list, paths.State{Peer: m.Name, Trouble: paths.ErrSilent})
		}
	}
	return list
}
