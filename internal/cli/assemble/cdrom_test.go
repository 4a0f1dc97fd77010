// SPDX-License-Identifier: Apache-2.0

package assemble

import (
	"slices"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// A boot order names kinds of devices, and becomes their slots. Unknown and repeated kinds are refused.
func TestBootOrder(t *testing.T) {
	devices := []machine.Device{{Kind: machine.DiskDevice}, {Kind: machine.DiskDevice}, {Kind: machine.NetDevice}, {Kind: machine.RNGDevice}, {Kind: machine.CDROMDevice}}
	for order, want := range map[string][]event.DeviceID{
		"": {0, 1, 4}, "cdrom": {4}, "network,cdrom,disk": {2, 4, 0, 1}, "floppy": nil, "disk,disk": nil, "disk,": nil,
	} {
		s := vmspec.WithDefaults(client.Spec{CPUs: 1, Memory: 1 << 30, BootOrder: order})
		if err := vmspec.Check(s, vmspec.Run); (err != nil) != (want == nil) {
			t.Errorf("%q: %v", order, err)
		} else if got := bootOrder(s.PlainSettings, devices); err == nil && !slices.Equal(got, want) {
			t.Errorf("%q: got the slots %v, want %v", order, got, want)
		}
	}
}
