// SPDX-License-Identifier: Apache-2.0

package tap

import (
	"time"

	"github.com/vishvananda/netlink"

	"tandem/internal/machine/event"
)

// AwaitState waits for a short while until the kernel has acted on a change of the carrier. Only then do the device's queue and routes follow it.
func (t *Tap) AwaitState(up bool) {
	for end := time.Now().Add(forwardTimeout); time.Now().Before(end); time.Sleep(100 * time.Microsecond) {
		if link, err := netlink.LinkByIndex(t.index); err != nil || (link.Attrs().OperState == netlink.OperUp) == up {
			return
		}
	}
}

// Unplug takes the carrier of a started tap away, and returns the frames that nobody has received.
func (t *Tap) Unplug() (unread []event.Frame) {
	if t.setCarrier(false) == nil {
		t.AwaitState(false)
	}
	for more := true; more && len(unread) < maxOutgoing; {
		t.receive()
		var f event.Frame
		if f, more = t.incoming.Pop(); more {
			unread = append(unread, f)
		}
	}
	return unread
}
