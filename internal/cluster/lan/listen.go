// SPDX-License-Identifier: Apache-2.0

package lan

import (
	"sync/atomic"

	"tandem/internal/core/vswitch"
)

// MaxHeard is how many packets of a device wait for Heard. Further ones are dropped.
const MaxHeard = 128

// serving is the Port of this process. A daemon has only one.
var serving atomic.Pointer[Port]

// Serving returns the Port that Serve runs for. It is nil until this machine is in a cluster, and without CAP_NET_RAW.
func Serving() *Port { return serving.Load() }

// inbox is what has arrived for a device that somebody listens to.
type inbox struct {
	packets []vswitch.ARP
	crossed uint64
}

// Heard returns the untagged ARP packets that a device has received since the last call, and begins to collect them at the first.
// crossed counts all ARP packets that have come from the LAN, and not from a guest or a container behind a bridge.
func (p *Port) Heard(device string) (packets []vswitch.ARP, crossed uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	in := p.inboxes[device]
	if in == nil {
		in = &inbox{}
		p.inboxes[device] = in
	}
	packets, in.packets = in.packets, nil
	return packets, in.crossed
}

// Ignore ends what Heard has begun.
func (p *Port) Ignore(device string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.inboxes, device)
}

// Tell sends a packet to its target's MAC address through the device with an index. The caller keeps to its share of the ARP budget.
func (p *Port) Tell(device int, a vswitch.ARP) { p.send(device, a.Frame(a.Target.MAC), 0) }

// collect sees a bridge's packet twice: at its port, and then at the bridge.
func (p *Port) collect(a vswitch.ARP, d device, vlan uint16) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if in := p.inboxes[d.bridge]; in != nil && d.uplink {
		in.crossed++
	}
	in := p.inboxes[d.name]
	if in == nil || vlan != 0 {
		return
	}
	if !d.isBridge {
		in.crossed++
	}
	if len(in.packets) < MaxHeard {
		in.packets = append(in.packets, a)
	}
}
