// SPDX-License-Identifier: Apache-2.0

package health

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"time"

	"tandem/client"
	"tandem/internal/base/canary"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/system"
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/uplink"
)

// localChecks are those of this host's own bridges and drives. None of them waits for anything.
type localChecks struct {
	devices system.Devices
	lan     uplink.Config
	disks   string // the directory
	bridges map[string]system.BridgeWatch
	drives  canary.Dirs
}

// run checks what the VMs of a view use.
func (l *localChecks) run(k *checker, v *judge.View, now time.Time) {
	for key, w := range l.bridges {
		if _, used := v.Targets[key]; !used {
			w.Close()
			delete(l.bridges, key)
		}
	}
	for key, t := range v.Targets {
		var err error
		switch t.Kind {
		case client.KindBridge:
			if l.bridges[key] == nil {
				l.bridges[key] = l.devices.WatchBridge(t.Name, l.lan)
			}
			hosts, guests := stationsOf(v)
			err = l.bridges[key].Look(now, hosts, guests, len(l.bridges))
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
		k.note(key, TroubleOf(err, err != nil), now)
	}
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
		for _, card := range specs.CardsOf(i.VM) {
			guests = append(guests, uplink.MAC(card.MAC))
		}
	}
	return hosts, guests
}
