// SPDX-License-Identifier: Apache-2.0

package lan

import (
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"tandem/internal/core/vswitch"
)

// Call broadcasts a test frame from a bridge itself, for a machine that has no tap there. Responded shows the replies.
func (p *Port) Call(bridge string, vlan uint16) {
	link, err := netlink.LinkByName(bridge)
	if err != nil || len(link.Attrs().HardwareAddr) != len(vswitch.MAC{}) {
		return // a failure shows as a missing answer
	}
	p.send(link.Attrs().Index, vswitch.Echo{To: vswitch.Broadcast, From: vswitch.MAC(link.Attrs().HardwareAddr), Host: p.host, Size: vswitch.SmallEcho}.Frame(), vlan)
}

// Responded returns those of the given machines whose reply to a test frame has come from the LAN after since. Until the next
// call, replies are noted only for these machines, because anybody on the LAN can make up names.
func (p *Port) Responded(machines []string, since time.Time) []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	replies := map[string]time.Time{}
	for _, name := range machines {
		replies[name] = p.replies[name]
	}
	p.replies = replies
	return slices.DeleteFunc(slices.Clone(machines), func(name string) bool { return !replies[name].After(since) })
}

func (p *Port) noteReply(machine string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, wanted := p.replies[machine]; wanted {
		p.replies[machine] = time.Now()
	}
}
