// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"fmt"
	"net/netip"
	"path/filepath"
	"time"

	"tandem/client"
	"tandem/internal/base/canary"
	"tandem/internal/cluster/datapath"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/system"
	"tandem/internal/cluster/uplink"
)

// localChecks checks this host's own bridges, uplinks and drives. No check blocks.
type localChecks struct {
	devices  system.Devices
	lan      uplink.Config
	disks    string                        // the directory
	bridges  map[string]system.BridgeWatch // by device, also of the uplinks of routed cards
	dataPath func(netip.Addr) datapath.State
	drives   canary.Dirs
	command  *commandCheck // nil if the server has none
}

// run checks what the VMs of a view use.
func (l *localChecks) run(ch *checker, v *judge.View, now time.Time) {
	checked := map[string]error{}
	checkDevice := func(device string) error {
		if _, done := checked[device]; !done {
			checked[device] = l.checkDevice(ch, v, device, now)
		}
		return checked[device]
	}
	for key, t := range v.Targets {
		var err error
		switch t.Kind {
		case client.KindBridge:
			err = checkDevice(t.Name)
		case client.KindUplink:
			ip, _ := netip.ParseAddr(t.Address) // the text was made from a valid address
			switch state := l.dataPath(ip); {
			case state.Trouble != nil:
				err = state.Trouble
			case state.Private: // the tunnel has its own tests
			case state.Uplink == "": // it is not wired yet
				continue
			default:
				if err = checkDevice(state.Uplink); err != nil {
					err = fmt.Errorf("%s: %w", state.Uplink, err)
				}
			}
		case client.KindDrive:
			if err = local.CheckDriveMounted(filepath.Dir(l.disks)); err != nil {
				break
			}
			if err = l.drives.Check(l.disks, now); err != nil {
				err = fmt.Errorf("%s: %w: check the drives that hold it", l.disks, err)
			}
		default:
			continue
		}
		if l.command != nil && err == nil && client.LeadsToLAN(t.Kind) {
			var known bool
			if known, err = l.command.verdict(); !known {
				continue
			}
		}
		ch.note(key, TroubleOf(err, err != nil), now)
	}
	for device, w := range l.bridges {
		if _, used := checked[device]; !used {
			w.Close()
			delete(l.bridges, device)
			ch.answered.Delete(device)
		}
	}
}

// checkDevice returns why a device does not reach its LAN.
func (l *localChecks) checkDevice(ch *checker, v *judge.View, device string, now time.Time) error {
	if l.bridges[device] == nil {
		l.bridges[device] = l.devices.WatchBridge(device, l.lan)
	}
	hosts, guests := stationsOf(v)
	err := l.bridges[device].Look(now, hosts, guests, len(l.bridges))
	ch.answered.Store(device, l.bridges[device].Answered())
	if err == nil {
		ch.noteReached(client.KindBridge, cmp.Or(l.bridges[device].Answered(), now)) // where nothing ever answers, a carrier is enough
	}
	return err
}

// UplinkAnswered returns when a machine has last answered through the uplink of a routed address. It is zero if none ever has.
func (hm *Monitor) UplinkAnswered(ip netip.Addr) (at time.Time, watched bool) {
	noted, _ := hm.answered.Load(hm.DataPath(ip).Uplink)
	at, watched = noted.(time.Time)
	return at, watched
}

// SetDataPath stores the state of each routed address on this server.
func (hm *Monitor) SetDataPath(states map[netip.Addr]datapath.State) { hm.wired.Store(&states) }

// SetNoTunnel stores the servers that are up, and to which the tunnel of routed cards does not lead.
func (hm *Monitor) SetNoTunnel(servers []string) { hm.untunnelled.Store(&servers) }

// DataPath returns the state of a routed address on this server, which is zero before its filters and routes are set up.
func (hm *Monitor) DataPath(ip netip.Addr) datapath.State {
	if states := hm.wired.Load(); states != nil {
		return (*states)[ip]
	}
	return datapath.State{}
}

func (l *localChecks) close() {
	for _, w := range l.bridges {
		w.Close()
	}
}

// stationsOf returns the addresses of the cluster's machines, and those of its guests' cards.
func stationsOf(v *judge.View) (hosts []netip.Addr, guests []uplink.MAC) {
	for _, h := range v.Nodes {
		if ip, err := netip.ParseAddr(h.Address); err == nil {
			hosts = append(hosts, ip)
		}
	}
	for _, i := range v.VMs {
		for _, card := range i.VM.Cards() {
			guests = append(guests, card.MAC)
		}
	}
	return hosts, guests
}
