// SPDX-License-Identifier: Apache-2.0

package virtio_test

import (
	"testing"

	"tandem/internal/machine/virtio"
)

// access is a store to a register, or a load with the value that the driver expects.
type access struct {
	load  bool
	off   uint64
	size  int
	value uint64
}

func stores(off uint64, size int, v uint64) access { return access{false, off, size, v} }
func loads(off uint64, size int, v uint64) access  { return access{true, off, size, v} }

// Drivers depend on these answers of the registers on PCI. Each case begins with a device that has been started.
func TestDriversOverPCI(t *testing.T) {
	const configVector, status, size, vector, enable = 0x10, 0x14, 0x18, 0x1a, 0x1c
	const legacyFeatures, legacyStatus, legacyConfigVector, legacyVector = 0x04, 0x12, 0x14, 0x16
	for _, c := range []struct {
		name   string
		legacy bool
		script []access
	}{
		{"all drivers poll for a status of 0 after a reset, and take the queue's size for its limit", false,
			[]access{stores(status, 1, 0), loads(status, 1, 0), loads(size, 2, 256)}},
		{"OpenBSD enables a queue without writing its size", false,
			[]access{stores(status, 1, 0), stores(enable, 2, 1), loads(enable, 2, 1), loads(size, 2, 256)}},
		{"OpenBSD and NetKVM set a queue's vector after they have enabled the queue", false,
			[]access{stores(vector, 2, 0), loads(vector, 2, 0)}},
		{"FreeBSD reads back the missing vector of a queue that it polls", false,
			[]access{stores(vector, 2, virtio.NoVector), loads(vector, 2, virtio.NoVector), loads(configVector, 2, 0)}},
		{"FreeBSD reads back its vectors in the legacy interface too", true,
			[]access{stores(legacyConfigVector, 2, 1), loads(legacyConfigVector, 2, 1), stores(legacyVector, 2, 0), loads(legacyVector, 2, 0)}},
		{"FreeBSD's network driver may write its legacy features a second time, with fewer of them", true, []access{
			stores(legacyStatus, 1, 0), stores(legacyFeatures, 4, ringFeatures|echoFeature), stores(legacyFeatures, 4, ringFeatures),
			stores(legacyStatus, 1, 7), loads(legacyStatus, 1, 7), loads(legacyFeatures, 4, ringFeatures)}},
	} {
		p, _ := newPCI(t)
		p.start()
		load, store := p.PCI.Load, p.PCI.Store
		if c.legacy {
			l := virtio.Legacy{PCI: p.PCI, UsesMSIX: func() bool { return true }}
			load, store = l.Load, l.Store
		}
		for i, a := range c.script {
			if !a.load {
				store(a.off, a.size, a.value)
			} else if got, _ := load(a.off, a.size); got != a.value {
				t.Errorf("%s: access %d reads %#x, want %#x", c.name, i, got, a.value)
			}
		}
	}
}
