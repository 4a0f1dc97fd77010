// SPDX-License-Identifier: Apache-2.0

package net_test

import (
	"testing"

	"tandem/internal/machine/event"
	"tandem/internal/machine/virtio/internal/virtiotest"
	"tandem/internal/machine/virtio/net"
)

// The largest frame fits the receive buffers of each driver. NetKVM, the driver for Windows, accepts MRG_RXBUF but
// posts a chain for each whole frame, and OpenBSD begins with only 66 buffers.
func TestDriversReceiveBuffers(t *testing.T) {
	for _, c := range []struct {
		driver                    string
		chains, parts, size, used int
	}{{"NetKVM", 2, 17, 4096, 1}, {"OpenBSD", 66, 1, 2048, 33}, {"FreeBSD", 32, 1, 4096, 17}} {
		f := boot(t, offload)
		for range c.chains {
			var parts []virtiotest.Buf
			for range c.parts {
				parts = append(parts, f.Space(c.size))
			}
			f.Rings[rx].Add(parts...)
		}
		f.receive(event.Frame{Offload: tso4, Data: frame(14 + 65535)})
		if used := f.Rings[rx].Collect(); len(used) != c.used {
			t.Errorf("%s: the frame is in %d chains, want %d", c.driver, len(used), c.used)
		}
	}
}

// The card has no control queue, so FreeBSD turns the receive offloads off with a reset and fewer features.
func TestFreeBSDDropsOffloads(t *testing.T) {
	f := boot(t, offload)
	if f.Start(offload&^(net.FeatureGuestCSum|net.FeatureGuestTSO4|net.FeatureGuestTSO6), 256, 256); f.dev.Offloads() != (net.Offloads{}) {
		t.Errorf("the offloads are %+v", f.dev.Offloads())
	}
}
