// SPDX-License-Identifier: Apache-2.0

package lan

import (
	"os"
	"time"

	"github.com/vishvananda/netlink"

	"tandem/internal/core/vswitch"
)

// device is a network interface of this machine.
type device struct {
	name     string
	mac      vswitch.MAC
	bridge   string // the bridge that it is a port of
	isBridge bool   // its ARP packets have arrived at one of its ports before
	uplink   bool   // it connects that bridge to the LAN

	// active says that frames which arrive here count. The socket also sees those that a bond or a bridge is about to
	// drop, and an answer through such a port would draw this machine's traffic to it. What a bond accepts arrives again on the bond.
	active bool
}

// device looks an interface up in a list that is at most a few seconds old.
func (p *Port) device(index int) device {
	d, known := p.devices[index]
	age, mayHaveChanged := time.Since(p.looked), !known || !d.active && d.bridge != ""
	if age > 5*time.Second || mayHaveChanged && age > 200*time.Millisecond {
		if links, err := netlink.LinkList(); err == nil {
			p.devices = devicesOf(links, forwards)
		}
		p.looked = time.Now()
	}
	return p.devices[index]
}

// forwards reports whether a bridge passes the frames of a port on.
func forwards(port string) bool {
	const forwarding = "3\n"
	state, err := os.ReadFile("/sys/class/net/" + port + "/brport/state")
	return err != nil || string(state) == forwarding
}

func devicesOf(links []netlink.Link, forwards func(port string) bool) map[int]device {
	byIndex, wired := map[int]netlink.Link{}, map[int]bool{}
	for _, l := range links {
		byIndex[l.Attrs().Index] = l
		if l.Type() != "tuntap" && l.Type() != "veth" {
			wired[l.Attrs().MasterIndex] = true
		}
	}
	all := map[int]device{}
	for _, l := range links {
		a := l.Attrs()
		d := device{name: a.Name, isBridge: l.Type() == "bridge", active: len(a.HardwareAddr) == len(vswitch.MAC{})}
		copy(d.mac[:], a.HardwareAddr)
		switch master := byIndex[a.MasterIndex]; {
		case master == nil:
		case master.Type() == "bond", master.Type() == "team":
			d.active = false
		case master.Type() == "bridge": // beside a network card, a veth leads to a container
			d.bridge, d.uplink = master.Attrs().Name, l.Type() != "tuntap" && (l.Type() != "veth" || !wired[a.MasterIndex])
			d.active = d.active && (!d.uplink || forwards(a.Name))
		}
		all[a.Index] = d
	}
	return all
}
